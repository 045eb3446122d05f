package tenant

// Full is the tenants that have reached max.stored.bytes. It is immutable.
type Full struct {
	rules      *Rules
	rejections map[*Tenant]error
}

// Full compares the stored bytes of each prefix with its limit. It returns nil if no tenant has reached its limit.
func (r *Rules) Full(stored map[string]int64) *Full {
	rejections := map[*Tenant]error{}
	for _, t := range r.Tenants {
		if most, ok := t.Limits[MaxStoredBytes]; ok && stored[t.Prefix] >= most {
			rejections[t] = t.reject(MaxStoredBytes, "the topics hold %d bytes, and take no records until they hold less", stored[t.Prefix])
		}
	}
	if len(rejections) == 0 {
		return nil
	}
	return &Full{rules: r, rejections: rejections}
}

// Rejection returns POLICY_VIOLATION if a topic may take no more records, and otherwise nil. f may be nil.
func (f *Full) Rejection(topic string) error {
	if f == nil {
		return nil
	}
	for _, t := range f.rules.Of(topic) {
		if err := f.rejections[t]; err != nil {
			return err
		}
	}
	return nil
}
