# The consumer's own check fails if it has billed an order twice.
topics:
  - {name: orders, partitions: 1, input: binary.txt, encoding: base64}
apps:
  - name: billing
    command: '"$BARNABAS_TOOLS/venv/bin/python" -B secure.py'
    listener: {protocol: SASL_SSL, user: billing, password: secret}
    check: '! sort $RUN_DIR/bills | uniq -d | grep .'
events:
  - {at: 0s, kind: delay-app, lasts: 1s, delay: 100ms}
  - {at: 1s, kind: duplicate}
