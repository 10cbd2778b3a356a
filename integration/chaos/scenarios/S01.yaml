# Rolling restarts. A reassignment would make ZooKeeper-based consumers rebalance.
strict: true
limits: {rebalances: 5}
workload: {noMoves: true}
repeat: 5
events:
  - {after: 3s, kind: restart, target: 1, lasts: 1s}
  - {after: 3s, kind: restart, target: 2, lasts: 1s}
  - {after: 3s, kind: restart, target: 3, lasts: 1s}
