# This run fails: the consumer commits records before it processes them, so a crash loses some.
topics:
  - {name: orders, partitions: 1}
apps:
  - name: billing
    command: '"$BARNABAS_TOOLS/venv/bin/python" commit_first.py'
    output: stdout
events:
  - {at: 3s, kind: kill-app, target: billing, lasts: 1s}
