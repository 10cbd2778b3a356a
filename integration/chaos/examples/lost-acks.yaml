topics:
  - {name: events, input: none, id: 'event=(\w+)'}
apps:
  - name: shop
    command: '"$BARNABAS_TOOLS/venv/bin/python" -B producer.py enable.idempotence=true'
    produces: events
    forbid: [repeated]
events:
  - {at: 1s, kind: delay-app, target: shop, lasts: 2s}
  - {at: 4s, kind: lose-produce-response, target: shop, lasts: 2s}
  - {at: 7s, kind: cut-app, target: shop, lasts: 2s}
