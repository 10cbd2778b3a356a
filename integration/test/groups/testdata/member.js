// kafka-node's HighLevelConsumer. See library in liveness_members_test.go for the protocol.
// The application replaces a consumer that reports an error.
'use strict';

const fs = require('fs');
const [zookeeper, groupId, member, topic, sessionMs, commitMs] = process.argv.slice(3);
const report = line => fs.writeSync(1, line + '\n');

function log(format, ...args) {
  console.error(`${new Date().toISOString()} ${format}`, ...args);
  if (String(format).endsWith('rebalance attempt failed')) report('failed');
}
require('kafka-node/logging').setLoggerProvider(() => ({debug: log, info: log, warn: log, error: log}));
const kafka = require('kafka-node');

let consumer;

function join(life) {
  const client = new kafka.Client(zookeeper, groupId, {sessionTimeout: Number(sessionMs)});
  const id = `${groupId}_${member}-${life}`; // a random ID would vary the assignment
  const current = new kafka.HighLevelConsumer(client, [{topic}], {groupId, id, autoCommitIntervalMs: Number(commitMs)});
  consumer = current;
  current.on('message', m => report(`record ${m.topic} ${m.partition} ${m.offset}`));
  current.on('error', error => {
    log('error: %s', String(error));
    if (current.closing) return;
    current.close(() => {});
    setTimeout(() => {
      client.close(); // close() above skips this after any error
      join(life + 1);
    }, 200);
  });
}

process.on('uncaughtException', error => consumer.emit('error', error));
process.stdin.once('data', () => join(0));
process.stdin.on('end', () => consumer.close(true, () => process.exit(0)));
report('ready');
