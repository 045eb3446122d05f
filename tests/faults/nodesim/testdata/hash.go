// The overlay adds this file to package internal/runtime/maps.

package maps

import "internal/abi"

// simHash gives one hash to all keys that can hold an address. Addresses differ between runs, and the order of a map must not.
func simHash(typ *abi.MapType, hash uintptr) uintptr {
	if SimHasAddress(typ.Key) {
		return 0
	}
	return hash
}

// SimHasAddress reports whether a value of the type can hold an address. Package hash/maphash calls it too.
func SimHasAddress(t *abi.Type) bool {
	switch {
	case !t.Pointers() || t.Kind() == abi.String:
		return false
	case t.Kind() == abi.Array:
		return SimHasAddress(t.Elem())
	case t.Kind() == abi.Struct:
		for _, field := range t.StructType().Fields {
			if SimHasAddress(field.Typ) {
				return true
			}
		}
		return false
	}
	return true
}
