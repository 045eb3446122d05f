package protobuf

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/types/descriptorpb"
)

const (
	maxDepth      = 64     // nesting depth of brackets, and of messages in a FileDescriptorProto
	maxStatements = 10_000 // number of declared names: fields, enum values and so on
	// maxTokens limits the tokens of a file and its imports together. The compiler takes a few microseconds per token, and a
	// plain field has five tokens.
	maxTokens = 12_000
	// descriptorBytes is how many bytes of a FileDescriptorProto count as a token.
	descriptorBytes = 6
	// maxFullNames limits the total length of all fully qualified names. Each field and each enum value has such a name,
	// which includes the names of the enclosing messages, so the total can be much longer than the schema.
	maxFullNames = 4 << 20
)

// tokenBudget counts the tokens of the files of one schema.
type tokenBudget struct{ tokens int }

var errTooLong = fmt.Errorf("with its imports the schema has more than %d tokens", maxTokens)

func (b *tokenBudget) spend(tokens int) error {
	if b.tokens += tokens; b.tokens > maxTokens {
		return errTooLong
	}
	return nil
}

func isIdentifierByte(c byte) bool {
	return c == '_' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
}

// checkText limits the nesting depth and the number of tokens of a .proto file. Options and maps are weighted more than
// plain tokens, and comments less.
func (b *tokenBudget) checkText(text string) error {
	depth, tokens, comments := 0, 0, 0
	for i := 0; i < len(text); i++ {
		switch c := text[i]; c {
		case ' ', '\t', '\r', '\n':
			continue
		case '"', '\'':
			for i++; i < len(text) && text[i] != c && text[i] != '\n'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case '/':
			i = commentEndIndex(text, i)
			comments++
			continue
		case '{', '[', '(', '<':
			if depth++; depth > maxDepth {
				return fmt.Errorf("brackets are nested more than %d levels deep", maxDepth)
			}
			if c == '<' {
				tokens += 12
			} else if c != '(' {
				tokens += 3
			}
		case '}', ']', ')', '>':
			depth--
		default:
			for isIdentifierByte(c) && i+1 < len(text) && isIdentifierByte(text[i+1]) {
				i++
			}
		}
		tokens++
	}
	return b.spend(tokens + comments/4 + len(text)/128)
}

// commentEndIndex returns the index of the last byte of the comment that starts at i, or i if no comment starts there.
func commentEndIndex(text string, i int) int {
	if i+1 == len(text) || text[i+1] != '/' && text[i+1] != '*' {
		return i
	}
	block, inside := text[i+1] == '*', i+2
	for i += 2; i < len(text); i++ {
		if !block && text[i] == '\n' || block && text[i] == '/' && text[i-1] == '*' && i > inside {
			return i
		}
	}
	return i
}

var errTooMany = fmt.Errorf("more than %d fields and enum values", maxStatements)

var errLongNames = errors.New("the fully qualified names in the schema are too long")

// nameBudget tracks the number and total length of the fully qualified names in a file.
type nameBudget struct{ count, size int }

func (n *nameBudget) add(count, length int) error {
	n.count, n.size = n.count+count, n.size+count*length
	switch {
	case n.count > maxStatements:
		return errTooMany
	case n.size > maxFullNames:
		return errLongNames
	}
	return nil
}

func checkNames(file *descriptorpb.FileDescriptorProto) error {
	var n nameBudget
	err := n.add(len(file.Extension)+len(file.Service)+len(file.Dependency)+1, len(file.GetPackage()))
	for _, s := range file.Service {
		if err == nil {
			err = n.add(len(s.Method), len(file.GetPackage())+len(s.GetName()))
		}
	}
	if err != nil {
		return err
	}
	return n.addTypes(file.MessageType, file.EnumType, len(file.GetPackage()))
}

func (n *nameBudget) addTypes(messages []*descriptorpb.DescriptorProto, enums []*descriptorpb.EnumDescriptorProto, around int) error {
	for _, e := range enums {
		if err := n.add(1+len(e.Value)+len(e.ReservedRange)+len(e.ReservedName), around+len(e.GetName())); err != nil {
			return err
		}
	}
	for _, m := range messages {
		length := around + 1 + len(m.GetName())
		count := 1 + len(m.Field) + len(m.Extension) + len(m.OneofDecl) + len(m.ReservedRange) + len(m.ReservedName) + len(m.ExtensionRange)
		if err := n.add(count, length); err != nil {
			return err
		}
		if err := n.addTypes(m.NestedType, m.EnumType, length); err != nil {
			return err
		}
	}
	return nil
}
