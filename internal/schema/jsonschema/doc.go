// Package jsonschema reads JSON Schemas and compares them, as a schema registry needs it. A [Validator] checks data.
//
// It knows the drafts 4 to 2020-12. [Schema.Reads] reports why documents that are valid by one schema may be invalid by
// another one. Schemas come from clients, so the work to read and compare them is limited. No schema is ever downloaded from
// a URL. A Schema is immutable, and any number of goroutines may use it.
//
// Data is validated by github.com/santhosh-tekuri/jsonschema, which has no limits of its own. translate.go bounds what it
// compiles, and guard.go bounds a validation. Read both against the library's source when you update it. shape.go spares
// it the documents that are plainly valid.
package jsonschema
