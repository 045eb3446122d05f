// The calls of KafkaJS's registry client, with references of each type; see TestOutsideRegistryClients.
const assert = require('assert')
const { SchemaRegistry, COMPATIBILITY } = require('@kafkajs/confluent-schema-registry')

const host = process.argv[2]
const types = {
  AVRO: ['shop.Money', '{"type":"record","name":"Money","namespace":"shop","fields":[{"name":"cents","type":"int"}]}',
    '{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"price","type":"shop.Money"}]}'],
  JSON: ['https://example.com/money', '{"$id":"https://example.com/money","type":"object","properties":{"cents":{"type":"integer"}}}',
    '{"$id":"https://example.com/order","type":"object","properties":{"price":{"$ref":"https://example.com/money"}}}'],
  PROTOBUF: ['money.proto', 'syntax = "proto3"; package shop; message Money { int32 cents = 1; }',
    'syntax = "proto3"; package shop; import "money.proto"; message Order { shop.Money price = 1; }'],
}

async function main() {
  for (const [type, [name, money, order]] of Object.entries(types)) {
    const registry = new SchemaRegistry({ host })
    const subject = `js-order-${type}`
    await registry.register({ type, schema: money }, { subject: `js-money-${type}` })
    const schema = { type, schema: order, references: [{ name, subject: `js-money-${type}`, version: 1 }] }
    const { id } = await registry.register(schema, { subject, compatibility: COMPATIBILITY.FULL })
    assert.equal(await registry.getLatestSchemaId(subject), id)
    assert.equal(await registry.getRegistryId(subject, 1), id)
    assert.equal(await registry.getRegistryIdBySchema(`js-money-${type}`, { type, schema: money }), id - 1)
    await assert.rejects(registry.register(schema, { subject, compatibility: COMPATIBILITY.NONE }), /Compatibility does not match/)
    const data = await registry.encode(id, { price: { cents: 5 } })
    assert.equal((await new SchemaRegistry({ host }).decode(data)).price.cents, 5)
  }
  console.log('ok')
}

main()
