topics:
  - {name: events, input: none, id: 'event=(\w+)'}
apps:
  - name: shop
    command: '"$BARNABAS_TOOLS/venv/bin/python" -B producer.py enable.idempotence=true'
    produces: events
events:
  - {at: 1s, kind: kill-all, lasts: 3s}
