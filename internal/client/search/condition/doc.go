// Package condition tests records against conditions such as value.customer.id == 4242.
//
// The language and its parser come from the library expr-lang/expr. [Parse] turns the syntax tree into functions that work directly on the
// JSON text of a record. If a condition uses an unsupported feature, the error names it. The library's own evaluator is not used, because
// it would need each record as Go maps, rounds numbers to float64, and has no limit on its steps.
//
// A missing field is null. Numbers are compared exactly, even with a string that contains a number. An operation on unsuitable values
// gives an error, unless the other side of && or || decides the result.
//
// A value carries its type from the schema, so times, durations and UUIDs compare by value. Strings that contain timestamps are ordered as
// times. If there is no schema, they are also tested for equality as times. Binary data of 2, 4 or 8 bytes compares as an integer.
package condition
