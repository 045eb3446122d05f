package protobuf

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// maxDepth limits the nesting of messages in data.
const maxDepth = 64

var errNoMessage = errors.New("the data names a message that the schema does not have")

// errPieces rejects data in which a non-repeated message field appears more than once. The library would merge the pieces,
// and the cost of that cannot be measured in advance. Serializers do not write such data.
var errPieces = errors.New("a non-repeated message field appears more than once in the data")

// Decode converts a message to the JSON format of Protocol Buffers. As written by Confluent's serializers, the data begins
// with the path to the message's type within the file: a count followed by that many indexes, or a single 0 for the first
// message. Fields that the schema does not have are left out. Decode returns [document.ErrDataTooLarge] if the JSON would
// exceed maxBytes.
func (s *Schema) Decode(data []byte, maxBytes int) ([]byte, error) {
	d, err := s.dataTypes()
	if err != nil {
		return nil, err
	}
	md, data := d.readMessageType(data)
	if md == nil || !isRecordType(md) {
		return nil, errNoMessage
	}
	if text, ok := d.layoutOf(md).decodePlain(data, maxBytes); ok {
		return text, nil
	}
	return d.decodeByLibrary(md, data, maxBytes)
}

func (d *dataTypes) decodeByLibrary(md protoreflect.MessageDescriptor, data []byte, maxBytes int) ([]byte, error) {
	types := d.types
	w := costEstimator{types: types, maxBytes: maxBytes}
	if err := w.measureMessage(md, data, 0); err != nil {
		return nil, err
	}
	m := dynamicpb.NewMessage(md)
	if err := (proto.UnmarshalOptions{AllowPartial: true, DiscardUnknown: true, Resolver: types}).Unmarshal(data, m); err != nil {
		return nil, err
	}
	text, err := protojson.MarshalOptions{AllowPartial: true, EmitDefaultValues: true, Resolver: types}.Marshal(m)
	if err != nil {
		return nil, err
	}
	var compact bytes.Buffer // the library adds white space at random
	if err := json.Compact(&compact, text); err != nil {
		return nil, err
	}
	if compact.Len() > maxBytes {
		return nil, document.ErrDataTooLarge
	}
	return compact.Bytes(), nil
}

// readMessageType returns the type that data names, nil if there is none, and the rest of the data.
func (d *dataTypes) readMessageType(data []byte) (md protoreflect.MessageDescriptor, rest []byte) {
	count, size := binary.Varint(data)
	in := d.file.Messages()
	if size <= 0 || in.Len() == 0 {
		return nil, nil
	}
	data = data[size:]
	if count == 0 {
		return in.Get(0), data
	}
	for range count {
		i, size := binary.Varint(data)
		if size <= 0 || i < 0 || i >= int64(in.Len()) {
			return nil, nil
		}
		md, data = in.Get(int(i)), data[size:]
		in = md.Messages()
	}
	return md, data
}

// Encode is the reverse of Decode. message is the name of a message of the file, with or without the package; "" stands for
// the first one.
func (s *Schema) Encode(dst, text []byte, message string) ([]byte, error) {
	types, err := s.dataTypes()
	if err != nil {
		return nil, err
	}
	md, err := types.findMessageByName(message)
	if err != nil {
		return nil, err
	}
	return types.appendMessage(appendPath(dst, md), md, text)
}

// MessagePath returns the bytes with which the data of a message begins; see Decode and Encode.
func (s *Schema) MessagePath(message string) ([]byte, error) {
	types, err := s.dataTypes()
	if err != nil {
		return nil, err
	}
	md, err := types.findMessageByName(message)
	if err != nil {
		return nil, err
	}
	return appendPath(nil, md), nil
}

// Reencode encodes JSON as a message of the type of data, which Decode has accepted. It returns the old and the new message,
// without the path.
func (s *Schema) Reencode(data, text []byte) (old, encoded []byte, _ error) {
	types, err := s.dataTypes()
	if err != nil {
		return nil, nil, err
	}
	md, old := types.readMessageType(data)
	if md == nil {
		return nil, nil, errNoMessage
	}
	encoded, err = types.appendMessage([]byte{}, md, text)
	return old, encoded, err
}

// HasUnknownFields reports whether Decode leaves out fields of data that it accepts.
func (s *Schema) HasUnknownFields(data []byte) bool {
	d, err := s.dataTypes()
	if err != nil {
		return false
	}
	md, data := d.readMessageType(data)
	w := costEstimator{types: d.types, maxBytes: document.MaxDataBytes}
	return md != nil && w.measureMessage(md, data, 0) == nil && w.sawUnknown
}

// BinaryFields calls each for the values in data that Decode shows in base64.
func (s *Schema) BinaryFields(data []byte, each func([]byte)) error {
	d, err := s.dataTypes()
	if err != nil {
		return err
	}
	md, data := d.readMessageType(data)
	if md == nil {
		return errNoMessage
	}
	w := costEstimator{types: d.types, maxBytes: document.MaxDataBytes, onBinary: each}
	return w.measureMessage(md, data, 0)
}

func (d *dataTypes) appendMessage(dst []byte, md protoreflect.MessageDescriptor, text []byte) ([]byte, error) {
	parser := document.NewDataParser()
	defer parser.Release()
	v, err := parser.Parse(text)
	if err != nil {
		return nil, err
	}
	if steps := 0; !fitsJSONParseLimit(v, 0, 1, &steps) {
		return nil, document.ErrDataTooLarge
	}
	if data, ok := d.layoutOf(md).encodePlain(dst, v); ok {
		return data, nil
	}
	return d.encodeByLibrary(dst, md, text)
}

func (d *dataTypes) encodeByLibrary(dst []byte, md protoreflect.MessageDescriptor, text []byte) ([]byte, error) {
	m := dynamicpb.NewMessage(md)
	if err := (protojson.UnmarshalOptions{Resolver: d.types}).Unmarshal(text, m); err != nil {
		return nil, err
	}
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(dst, m)
}

func appendPath(dst []byte, md protoreflect.MessageDescriptor) []byte {
	var indexes []int
	for d := protoreflect.Descriptor(md); d.Parent() != nil; d = d.Parent() {
		indexes = append(indexes, d.Index())
	}
	if len(indexes) == 1 && indexes[0] == 0 {
		indexes = nil
	}
	dst = binary.AppendVarint(dst, int64(len(indexes)))
	for _, i := range slices.Backward(indexes) {
		dst = binary.AppendVarint(dst, int64(i))
	}
	return dst
}

func (d *dataTypes) findMessageByName(message string) (protoreflect.MessageDescriptor, error) {
	if message == "" && d.file.Messages().Len() > 0 && isRecordType(d.file.Messages().Get(0)) {
		return d.file.Messages().Get(0), nil
	}
	for _, name := range []string{message, string(d.file.Package()) + "." + message} {
		if m, err := d.types.FindMessageByName(protoreflect.FullName(name)); err == nil && m.Descriptor().ParentFile() == d.file {
			return m.Descriptor(), nil
		}
	}
	return nil, fmt.Errorf("the schema has no message %.200q", message)
}

// messageSteps is the cost of one message, counted against document.MaxDataValues. The Protobuf library allocates a few
// hundred bytes even for an empty message.
const messageSteps = 4

// fitsJSONParseLimit reports whether a JSON value is small enough to pass to the library. The library parses the content of a
// google.protobuf.Any once more for each enclosing Any; the parameter times is the resulting multiplier.
func fitsJSONParseLimit(v *document.Value, depth, times int, steps *int) bool {
	*steps += times * (1 + len(v.Text)/128)
	if v.Kind == document.Object {
		*steps += messageSteps
		if v.Get("@type") != nil {
			times++
		}
	}
	for i := range v.Items {
		if !fitsJSONParseLimit(&v.Items[i], depth+1, times, steps) {
			return false
		}
	}
	return *steps <= document.MaxDataValues && depth <= 2*maxDepth
}

// costEstimator estimates the cost of decoding a message before the library decodes it. The size of the data is no guide: two bytes
// can be a whole message, whose JSON has the names of all its fields.
type costEstimator struct {
	types           *protoregistry.Types
	steps           int
	bytes, maxBytes int  // the size of the names and strings in the JSON so far, and its limit
	sawUnknown      bool // the data has a field that the schema lacks

	onBinary func([]byte) // may be nil
}

func (w *costEstimator) spend(steps, bytes int) error {
	if w.steps, w.bytes = w.steps+steps, w.bytes+bytes; w.steps > document.MaxDataValues || w.bytes > w.maxBytes {
		return document.ErrDataTooLarge
	}
	return nil
}

func (w *costEstimator) measureMessage(md protoreflect.MessageDescriptor, data []byte, depth int) error {
	if depth > maxDepth {
		return document.ErrDataTooLarge
	}
	fields, names := md.Fields(), 0
	for i := range fields.Len() {
		fd := fields.Get(i)
		names += len(fd.JSONName())
		if fd.Enum() != nil {
			names += len(fd.Enum().Values().Get(0).Name())
		}
	}
	if err := w.spend(messageSteps+fields.Len()/2, names); err != nil {
		return err
	}
	var typeURL, packed []byte // fields 1 and 2, in case the message is a google.protobuf.Any
	var seen map[protowire.Number]bool
	for len(data) > 0 {
		number, wire, tagSize := protowire.ConsumeTag(data)
		if tagSize < 0 {
			return protowire.ParseError(tagSize)
		}
		size := protowire.ConsumeFieldValue(number, wire, data[tagSize:])
		if size < 0 {
			return protowire.ParseError(size)
		}
		value := data[tagSize : tagSize+size]
		data = data[tagSize+size:]
		switch wire {
		case protowire.BytesType:
			value, _ = protowire.ConsumeBytes(value)
			if number == 1 {
				typeURL = value
			} else if number == 2 {
				packed = value
			}
		case protowire.StartGroupType:
			w.steps += size / 64 // a group is scanned again at each level of nesting
			value, _ = protowire.ConsumeGroup(number, value)
		}
		fd := w.fieldOf(md, number)
		if fd != nil && fd.Message() != nil && fd.Cardinality() != protoreflect.Repeated {
			if seen[number] {
				return errPieces
			}
			if seen == nil {
				seen = map[protowire.Number]bool{}
			}
			seen[number] = true
		}
		if err := w.measureField(fd, wire, value, depth); err != nil {
			return err
		}
	}
	if md.FullName() != "google.protobuf.Any" || (typeURL == nil && packed == nil) {
		return nil
	}
	return w.measureAny(typeURL, packed, depth)
}

// measureAny measures what a google.protobuf.Any contains.
func (w *costEstimator) measureAny(typeURL, packed []byte, depth int) error {
	w.steps += 20 // the library decodes the content separately
	inner, err := w.types.FindMessageByURL(string(typeURL))
	if err != nil {
		return fmt.Errorf("the schema does not have the type %.200q", typeURL)
	}
	return w.measureMessage(inner.Descriptor(), packed, depth+1)
}

// fieldOf returns a field or an extension, nil if the schema has none with that number.
func (w *costEstimator) fieldOf(md protoreflect.MessageDescriptor, number protowire.Number) protoreflect.FieldDescriptor {
	if fd := md.Fields().ByNumber(number); fd != nil || md.ExtensionRanges().Len() == 0 {
		return fd
	}
	extension, err := w.types.FindExtensionByNumber(md.FullName(), number)
	if err != nil {
		return nil
	}
	w.bytes += len(extension.TypeDescriptor().FullName())
	return extension.TypeDescriptor()
}

func (w *costEstimator) measureField(fd protoreflect.FieldDescriptor, wire protowire.Type, value []byte, depth int) error {
	if fd == nil {
		w.sawUnknown = true
		return w.spend(1, 0)
	}
	if oneof := fd.ContainingOneof(); oneof != nil {
		w.steps += oneof.Fields().Len() / 8 // the library clears the other fields of the oneof
	}
	switch {
	case fd.Message() != nil && (wire == protowire.BytesType || wire == protowire.StartGroupType):
		return w.measureMessage(fd.Message(), value, depth+1)
	case fd.Kind() == protoreflect.StringKind || fd.Kind() == protoreflect.BytesKind:
		if w.onBinary != nil && fd.Kind() == protoreflect.BytesKind && fd.FullName() != "google.protobuf.Any.value" {
			w.onBinary(value)
		}
		return w.spend(1, len(value))
	}
	for len(value) > 0 { // one number, or a packed list
		number, size := protowire.ConsumeVarint(value)
		switch fd.Kind() {
		case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
			size = 4
		case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
			size = 8
		case protoreflect.EnumKind:
			w.steps += fd.Enum().Values().Len() / 64
			if symbol := fd.Enum().Values().ByNumber(protoreflect.EnumNumber(number)); symbol != nil {
				w.bytes += len(symbol.Name())
			}
		}
		if err := w.spend(1, 1); err != nil || size < 0 {
			return err // if the remaining bytes are malformed, the library rejects them later
		}
		value = value[min(size, len(value)):]
	}
	return w.spend(1, 0)
}
