// The serializers of Confluent and of KafkaJS for Node.js; see TestSerializers.
const [url, prefix, AVRO, JSON_SCHEMA, PROTOBUF] = process.argv.slice(2)
const order = { id: 7, note: 'a' }

function kafkajs() {
  const { SchemaRegistry, SchemaType } = require('@kafkajs/confluent-schema-registry')
  const login = user => new SchemaRegistry({ host: url, auth: { username: user, password: `${user}-secret` }, retry: { retries: 0 } })
  const format = (type, schema) => ({
    async write(user, topic) {
      const registry = login(user)
      const { id } = await registry.register({ type, schema }, { subject: `${topic}-value` })
      return registry.encode(id, order)
    },
    read: (user, topic, data) => login(user).decode(data),
  })
  return { avro: format(SchemaType.AVRO, AVRO), json: format(SchemaType.JSON, JSON_SCHEMA), protobuf: format(SchemaType.PROTOBUF, PROTOBUF) }
}

function confluent() {
  const c = require('@confluentinc/schemaregistry')
  const { create, createFileRegistry, fromJson } = require('@bufbuild/protobuf')
  const { FileDescriptorProtoSchema } = require('@bufbuild/protobuf/wkt')
  const login = user => new c.SchemaRegistryClient({ baseURLs: [url], basicAuthCredentials: { credentialsSource: 'USER_INFO', userInfo: `${user}:${user}-secret` } })
  const reader = Deserializer => (user, topic, data) => new Deserializer(login(user), c.SerdeType.VALUE, {}).deserialize(topic, data)
  const writer = (Serializer, schemaType, schema) => async (user, topic) => {
    const registry = login(user)
    await registry.register(`${topic}-value`, { schemaType, schema })
    return new Serializer(registry, c.SerdeType.VALUE, { useLatestVersion: true }).serialize(topic, order)
  }
  const file = fromJson(FileDescriptorProtoSchema, {
    name: 'order.proto', package: 'shop', syntax: 'proto3',
    messageType: [{ name: 'Order', field: [
      { name: 'id', jsonName: 'id', number: 1, type: 'TYPE_INT32', label: 'LABEL_OPTIONAL' },
      { name: 'note', jsonName: 'note', number: 2, type: 'TYPE_STRING', label: 'LABEL_OPTIONAL' }] }],
  })
  const Order = createFileRegistry(file, () => undefined).getMessage('shop.Order')
  return {
    avro: { write: writer(c.AvroSerializer, 'AVRO', AVRO), read: reader(c.AvroDeserializer) },
    json: { write: writer(c.JsonSerializer, 'JSON', JSON_SCHEMA), read: reader(c.JsonDeserializer) },
    protobuf: {
      write(user, topic) {
        const serializer = new c.ProtobufSerializer(login(user), c.SerdeType.VALUE, { autoRegisterSchemas: true })
        serializer.registry.add(Order)
        return serializer.serialize(topic, create(Order, order))
      },
      read: reader(c.ProtobufDeserializer),
    },
  }
}

const status = attempt => attempt.then(() => 200, e => e.status ?? e.message)

async function main() {
  for (const [name, { write, read }] of Object.entries(prefix.includes('kafkajs') ? kafkajs() : confluent())) {
    const topic = prefix + name
    const data = await write('bob', topic)
    const { id } = await read('bob', topic, data)
    console.log(name, data.toString('hex'), id, await status(write('carl', topic)), await status(read('carl', topic, data)))
  }
}

main().catch(e => { console.error(e); process.exit(1) })
