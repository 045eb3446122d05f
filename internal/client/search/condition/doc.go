// Package condition tests records against conditions such as value.customer.id == 4242.
//
// The language and its parser are those of expr-lang/expr. [Parse] turns its tree into functions that work on the JSON text
// of a record, and rejects by name what they cannot do. The library's own machine would need each record as Go maps, rounds
// numbers to float64, and has no limit on its steps.
//
// A missing field is null. Numbers are compared exactly, also with a text that is a number. An operation on unsuitable
// values gives an error, unless the other side of && or || decides the result.
//
// A value carries its type from the schema, so times, durations and UUIDs compare by value. Texts that are timestamps are
// ordered as times, and without a schema they are also equal as times. Binary data of 2, 4 or 8 bytes compares as an integer.
package condition
