topics:
  - {name: orders}
apps:
  - name: store
    command: '"$BARNABAS_TOOLS/venv/bin/python" -B database.py'
    results: '"$BARNABAS_TOOLS/venv/bin/python" -B database.py --list'
events:
  - {at: 1s, kind: kill, target: leader:orders-0, lasts: 2s}
  - {at: 5s, kind: kill-app, target: store, lasts: 1s}
