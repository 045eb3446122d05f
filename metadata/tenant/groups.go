package tenant

import "strings"

// offsetsDivisor gives the part of max.stored.bytes that offsets may take while the tenant is full. Its consumers must be able to
// start and to commit then, because that is how the tenant gets to delete records.
const offsetsDivisor = 10

// OfGroup returns the tenants whose prefix a group id has. Unlike in the names of topics, '.' and '_' differ.
func (r *Rules) OfGroup(groupID string) (tenants []*Tenant) {
	for _, length := range r.lengths {
		if length > len(groupID) {
			break
		}
		t := r.byPrefix[normalize(groupID[:length])]
		if t != nil && (t.Prefix == AllTopics || strings.HasPrefix(groupID, t.Prefix)) {
			tenants = append(tenants, t)
		}
	}
	return tenants
}

// CheckGroups returns POLICY_VIOLATION if the tenant may not have so many groups.
func (t *Tenant) CheckGroups(groups int64) error {
	if most, ok := t.Limits[MaxGroups]; ok && groups > most {
		return t.reject(MaxGroups, "there would be %d groups", groups)
	}
	return nil
}

// CheckOffsets returns POLICY_VIOLATION if the tenant's offsets may not grow to offsetBytes. storedBytes includes them.
func (t *Tenant) CheckOffsets(storedBytes, offsetBytes int64) error {
	most, ok := t.Limits[MaxStoredBytes]
	isFull := ok && storedBytes > most
	if isFull && offsetBytes > most/offsetsDivisor {
		return t.reject(MaxStoredBytes, "the prefix would hold %d bytes, %d of them in committed offsets", storedBytes, offsetBytes)
	}
	return nil
}
