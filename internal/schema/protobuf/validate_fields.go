package protobuf

// FieldNames returns the names of the fields of the messages at the top level of the file.
func (s *Schema) FieldNames() (names []string) {
	for _, t := range s.file.body.types {
		if t.kind != kindMessage {
			continue
		}
		for _, f := range t.fields {
			names = append(names, f.name)
		}
	}
	return names
}

// CheckImports returns an error if the schema uses a type of one of its references without importing that file, directly or
// through public imports. Parsing accepts that, as Confluent's does, but clients cannot build a descriptor from such a schema.
func (s *Schema) CheckImports() error {
	byName := map[string]*file{}
	for _, f := range s.files {
		byName[f.name] = f
	}
	visible := map[*file]bool{s.file: true}
	for next := []*file{s.file}; len(next) > 0; next = next[1:] {
		for _, i := range next[0].imports {
			if f := byName[i.path]; f != nil && !visible[f] && (next[0] == s.file || i.modifier == "public") {
				visible[f], next = true, append(next, f)
			}
		}
	}
	var c checker
	s.file.eachTypeName(func(name *typeName, scope *definition) {
		if t := name.target; t != nil && !t.file.isBuiltIn && !visible[t.file] {
			c.fail(scope, "the type %s is in %s, which is not imported", name.name, t.file.name)
		}
	})
	return c.err
}
