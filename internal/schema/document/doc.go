// Package document parses the JSON of schemas. It limits their size and depth, because schemas come from clients. It
// preserves the order of object members, because that order is part of a schema's text.
package document
