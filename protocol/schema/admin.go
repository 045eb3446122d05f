package schema

// AdminKey is the key of the one API that Barnabas adds to Kafka's. Apache Kafka counts from 0, Confluent from 10,000 and
// Redpanda from 15,000.
const AdminKey = 20_000

var onlyV0 = Versions{0, 1}

// admin is written by hand. [Lookup] finds it; [All] has only the APIs of Apache Kafka.
var admin = API{
	Key: AdminKey, Name: "BarnabasAdmin",
	Request: Message{Name: "BarnabasAdminRequest", Flexible: Never, GoSize: 72, Fields: []Field{
		{Name: "Method", Kind: String, Versions: onlyV0},
		{Name: "Cursor", Kind: Bytes, Versions: onlyV0},
		{Name: "Body", Kind: Bytes, Versions: onlyV0},
	}},
	Response: Message{Name: "BarnabasAdminResponse", Flexible: Never, GoSize: 72, Fields: []Field{
		{Name: "ThrottleTimeMs", Kind: Int32, Versions: onlyV0},
		{Name: "ErrorCode", Kind: Int16, Versions: onlyV0},
		{Name: "ErrorMessage", Kind: String, Versions: onlyV0, Nullable: onlyV0},
		{Name: "NextCursor", Kind: Bytes, Versions: onlyV0},
		{Name: "Body", Kind: Bytes, Versions: onlyV0},
	}},
}
