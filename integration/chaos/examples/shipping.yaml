topics:
  - {name: orders, input: orders.jsonl, id: 'order\W+(\d+)'}
apps:
  - name: shipping
    command: '"$BARNABAS_TOOLS/venv/bin/python" -B shipping.py'
    lines: shipped
events:
  - {at: 1s, kind: kill, target: leader:orders-0, lasts: 2s}
  - {at: 5s, kind: kill-app, target: shipping, lasts: 1s}
