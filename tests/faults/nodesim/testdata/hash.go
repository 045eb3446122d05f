// The overlay adds this file to package internal/runtime/maps.

package maps

import (
	"internal/abi"
	"unsafe"
)

// simHash gives one hash to all keys that can hold an address. Addresses differ between runs, and the order of a map must not.
func simHash(typ *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr {
	if simHasAddress(typ.Key) {
		return 0
	}
	return typ.Hasher(key, seed)
}

func simHasAddress(t *abi.Type) bool {
	switch {
	case !t.Pointers() || t.Kind() == abi.String:
		return false
	case t.Kind() == abi.Array:
		return simHasAddress(t.Elem())
	case t.Kind() == abi.Struct:
		for _, field := range t.StructType().Fields {
			if simHasAddress(field.Typ) {
				return true
			}
		}
		return false
	}
	return true
}
