package jsonschema

// FieldNames returns the names in the schema's own keyword properties. The caller must not modify them.
func (s *Schema) FieldNames() []string {
	if properties := s.document.Get("properties"); properties != nil {
		return properties.Keys
	}
	return nil
}
