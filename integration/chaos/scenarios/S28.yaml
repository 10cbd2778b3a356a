# The workload contends for znodes during faults.
strict: true
events:
  - {after: 3s, kind: kill, target: controller, lasts: 4s}
  - {after: 3s, kind: freeze, target: 1, lasts: 4s}
  - {after: 3s, kind: cut, target: 2, lasts: 4s}
  - {after: 3s, kind: kill, target: 3, lasts: 4s}
  - {after: 3s, kind: freeze, target: controller, lasts: 4s}
  - {after: 3s, kind: cut, target: 1, lasts: 4s}
  - {after: 3s, kind: kill, target: 2, lasts: 4s}
  - {after: 3s, kind: freeze, target: 3, lasts: 4s}
  - {after: 3s, kind: cut, target: controller, lasts: 4s}
  - {after: 3s, kind: kill, target: 1, lasts: 4s}
  - {after: 3s, kind: freeze, target: 2, lasts: 4s}
  - {after: 3s, kind: cut, target: 3, lasts: 4s}
