topics:
  - {name: orders}
apps:
  - name: even
    command: '"$BARNABAS_TOOLS/venv/bin/python" -B filter.py'
    filter: '[02468]$'
events:
  - {at: 1s, kind: kill, target: leader:orders-0, lasts: 2s}
  - {at: 5s, kind: kill-app, target: even, lasts: 1s}
