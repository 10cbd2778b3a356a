# One of two new members hangs in a batch for 40 s, and an old member joins meanwhile.
topics:
  - {name: orders, partitions: 12}
apps:
  - name: mixed
    instances: 3
    command: |
      case $INSTANCE in
      1) ./client new-consumer partition.assignment.strategy=roundrobin --hang ;;
      2) ./client new-consumer partition.assignment.strategy=roundrobin ;;
      3) touch "$RUN_DIR/hang" && ./client old-consumer ;;
      esac
events:
  - {at: 1s, kind: start-app, target: mixed/3, lasts: 46s}
