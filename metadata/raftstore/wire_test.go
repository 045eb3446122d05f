package raftstore

import (
	"errors"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// travellers are the inputs and results of all procedures, and the messages around them.
func travellers() (types []reflect.Type) {
	byName := messageTypes()
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if byName[name] != nil {
			types = append(types, byName[name])
		}
	}
	return types
}

// fill gives a value random content, as deep as its type goes.
func fill(r *rand.Rand, v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(r.Uint64() >> (64 - v.Type().Bits()))
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(int64(r.Uint64()) >> (64 - v.Type().Bits()))
	case reflect.Float64:
		v.SetFloat(r.NormFloat64())
	case reflect.String:
		v.SetString([]string{"", "a", "\xff not UTF-8", "ü"}[r.IntN(4)])
	case reflect.Slice:
		if n := r.IntN(4) - 1; n >= 0 {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
		}
		for i := range v.Len() {
			fill(r, v.Index(i))
		}
	case reflect.Array:
		for i := range v.Len() {
			fill(r, v.Index(i))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range r.IntN(3) {
			key, element := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			fill(r, key)
			fill(r, element)
			v.SetMapIndex(key, element)
		}
	case reflect.Pointer:
		if r.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			fill(r, v.Elem())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			fill(r, v.Field(i)) // panics on fields that are not exported, which do not travel
		}
	case reflect.Interface:
		errs := []error{nil, protocol.ErrUnknownTopicOrPartition, protocol.Errorf(protocol.ErrInvalidConfig, "why")}
		if err := errs[r.IntN(3)]; err != nil {
			v.Set(reflect.ValueOf(err))
		}
	}
}

func TestEveryCommandTravelsUnchanged(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	for _, typ := range travellers() {
		for range 50 {
			want := reflect.New(typ)
			fill(r, want.Elem())
			b := appendValue(nil, want.Elem())
			got := reflect.New(typ)
			if err := decodeValue(b, got.Interface()); err != nil || !reflect.DeepEqual(got.Interface(), want.Interface()) {
				t.Fatalf("seed %d: %v: %+v came back as %+v, %v", seed, typ, want.Elem(), got.Elem(), err)
			}
			for range 20 { // what is damaged is rejected or read as something else
				damaged := append([]byte{}, b...)
				if len(damaged) > 0 {
					damaged[r.IntN(len(damaged))] ^= byte(1 << r.IntN(8))
					damaged = damaged[:1+r.IntN(len(damaged))]
				}
				decodeValue(damaged, reflect.New(typ).Interface())
			}
		}
	}
}

// Nodes of two versions understand each other where a struct has got more fields.
func TestFieldsThatOnlyOneNodeKnows(t *testing.T) {
	type before struct{ Name string }
	type after struct {
		Name string
		More []int32
	}
	var b before
	if err := decodeValue(appendValue(nil, reflect.ValueOf([]after{{"a", []int32{1}}}[0])), &b); err != nil || b.Name != "a" {
		t.Errorf("%+v, %v", b, err)
	}
	a := after{}
	if err := decodeValue(appendValue(nil, reflect.ValueOf(before{"a"})), &a); err != nil || a.Name != "a" || a.More != nil {
		t.Errorf("%+v, %v", a, err)
	}
}

func TestAMessageCannotTakeMoreMemoryThanItsBound(t *testing.T) {
	// Elements of a byte each that would be much larger in memory.
	b := append([]byte{0x81, 0x80, 0x80, 0x10}, make([]byte, 32<<20)...)
	var out []metadata.BrokerRegistration
	if err := decodeValue(b, &out); !errors.Is(err, errBadMessage) || out != nil {
		t.Errorf("%d elements, %v", len(out), err)
	}
}

func FuzzDecodeValue(f *testing.F) {
	f.Add([]byte{3, 1, 1, 0})
	f.Fuzz(func(t *testing.T, src []byte) {
		for _, typ := range travellers() {
			out := reflect.New(typ)
			if decodeValue(src, out.Interface()) != nil {
				continue
			}
			again := reflect.New(typ)
			if err := decodeValue(appendValue(nil, out.Elem()), again.Interface()); err != nil {
				t.Fatalf("%v: %+v cannot be read again: %v", typ, out.Elem(), err)
			}
		}
	})
}
