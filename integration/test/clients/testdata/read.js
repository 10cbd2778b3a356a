// Prints "TOPIC OFFSET KEY VALUE" for each record of partition 0. Usage: read.js CLIENT BROKERS ZOOKEEPER TOPIC...
const [client, brokers, zookeeper, ...topics] = process.argv.slice(2);

/** @type {(topic: string, m: {offset: string|number, key: Buffer|string, value: Buffer|string|null}) => void} */
const show = (topic, m) => console.log(`${topic} ${m.offset} ${m.key} ${m.value ?? 'NULL'}`);

async function kafkajs() {
  const {Kafka, logLevel} = require('kafkajs');
  const kafka = new Kafka({brokers: brokers.split(','), logLevel: logLevel.ERROR, connectionTimeout: 60000});
  const consumer = kafka.consumer({groupId: `kafkajs-${process.pid}`, maxWaitTimeInMs: 500});
  await consumer.connect();
  await consumer.subscribe({topics, fromBeginning: true});
  await consumer.run({eachMessage: async ({topic, message}) => show(topic, message)});
}

async function kafkaNode() {
  const kafka = require('kafka-node');
  const connection = new kafka.Client(zookeeper);
  const starts = await new Promise((resolve, reject) =>
    new kafka.Offset(connection).fetchEarliestOffsets(topics, (error, offsets) => error ? reject(error) : resolve(offsets)));
  const positions = topics.map(topic => ({topic, partition: 0, offset: starts[topic][0]}));
  const consumer = new kafka.Consumer(connection, positions, {fromOffset: true, autoCommit: false, fetchMaxWaitMs: 500});
  consumer.on('message', m => show(m.topic, m));
  consumer.on('error', console.error);
  consumer.on('offsetOutOfRange', console.error);
}

({'kafkajs': kafkajs, 'kafka-node': kafkaNode})[client]().catch(error => {
  console.error(error);
  process.exit(1);
});
