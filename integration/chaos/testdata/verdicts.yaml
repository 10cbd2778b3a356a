# A correct and a faulty program of each kind. The test sets PYTHON and PYTHONPATH.
topics:
  - {name: orders, partitions: 1}
  - {name: events, input: none, id: 'event=(\w+)'}
  - {name: json, input: ../examples/orders.jsonl, id: 'order\W+(\d+)'}
apps:
  - {name: producer, command: $PYTHON -m producer enable.idempotence=true, produces: events}
  - {name: careless, command: $PYTHON -m producer --careless acks=0 retries=0 message.timeout.ms=4000, produces: events}
  - {name: filter, command: $PYTHON -m filter, filter: '[02468]$'}
  - {name: lossy-filter, command: $PYTHON -m filter --commit-first, filter: '[02468]$'}
  - {name: undeclared-filter, command: $PYTHON -m filter}
  - {name: seldom, command: $PYTHON seldom.py}
  - {name: database, command: $PYTHON -m database, results: $PYTHON -m database --list}
  - {name: lossy-database, command: $PYTHON -m database --commit-first, results: $PYTHON -m database --list}
  - {name: unlisted, command: $PYTHON -m database --commit-first, output: none}
  - {name: stale, command: sleep 3600, results: echo orders-00000001}
  - {name: logger, command: $PYTHON -m shipping, topic: json, lines: shipped}
  - {name: chatty, command: $PYTHON -m shipping, topic: json}
  - {name: hangs, command: $PYTHON fragile.py hang, instances: 2, timeout: 30s}
  - {name: exits, command: $PYTHON fragile.py exit, instances: 2}
  - {name: quits, command: $PYTHON quits.py, instances: 2, timeout: 30s}
events:
  - {kind: kill-app, target: filter, lasts: 1s}
  - {kind: kill-app, target: lossy-filter, lasts: 1s}
  - {kind: kill-app, target: seldom, lasts: 1s}
  - {kind: kill-app, target: database, lasts: 1s}
  - {kind: kill-app, target: lossy-database, lasts: 1s}
  - {kind: start-app, target: hangs/2}
  - {kind: start-app, target: exits/2}
  - {kind: freeze-app, target: quits/1, lasts: 1s}
  - {episode: 1, at: 5s, kind: kill-all, lasts: 8s}
  - {episode: 2, kind: kill-app, target: hangs/1, lasts: 1s}
  - {episode: 2, kind: kill-app, target: quits/1, lasts: 1s}
