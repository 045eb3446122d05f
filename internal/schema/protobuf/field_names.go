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
