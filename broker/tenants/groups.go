package tenants

import (
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

// The figures of a tenant's groups are measured and exchanged with its stored bytes, under its prefix with these suffixes.
// No prefix has a colon.
const (
	groupsSuffix  = adminapi.TenantGroupsSuffix
	offsetsSuffix = ":offsets" // the part of the stored bytes that is committed offsets
)

// EachGroup calls f for each group that this broker coordinates, with the size of its offsets.
type EachGroup func(f func(groupID string, storedBytes int64))

// admissions is what [Monitor.AdmitGroup] has allowed in some time, by prefix. A client can create thousands of groups between
// two measurements, so this is added to the last one.
type admissions map[string]admitted

type admitted struct {
	groups      map[string]struct{} // by id, so that a request that fails and is repeated counts once
	offsetBytes int64
}

// WatchGroups sets the source of the figures of groups. It must be called before Run.
func (m *Monitor) WatchGroups(each EachGroup) { m.eachGroup = each }

// addGroups adds the groups that this broker coordinates to a measurement.
func (m *Monitor) addGroups(rules *tenant.Rules, stored bytesByPrefix) {
	if m.eachGroup == nil {
		return
	}
	groups, offsets := map[string]int64{}, bytesByPrefix{}
	m.eachGroup(func(groupID string, storedBytes int64) {
		for _, t := range rules.OfGroup(groupID) {
			groups[t.Prefix]++
			offsets[t.Prefix] += storedBytes
		}
	})
	for prefix := range groups {
		stored[prefix] += offsets[prefix]
		stored[prefix+groupsSuffix] = groups[prefix]
		stored[prefix+offsetsSuffix] = offsets[prefix]
	}
}

// beginAdmissions is called before a measurement. What was admitted until now counts until that measurement is published.
func (m *Monitor) beginAdmissions() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.admittedBefore, m.admitted = m.admitted, admissions{}
}

// AdmitGroup counts a new group, or more bytes of offsets in a group, for the tenants of the group. It returns POLICY_VIOLATION
// and counts nothing if that breaks max.groups or max.stored.bytes.
func (m *Monitor) AdmitGroup(groupID string, isNew bool, storedBytes int64) error {
	m.mu.Lock()
	err := m.admitGroupLocked(groupID, isNew, storedBytes)
	m.mu.Unlock()
	if err != nil { // the responses to commits and to JoinGroup have no message
		m.broker.LimitedLogger("", "").Warn("a rule for tenants rejects a group or its offsets", "group", groupID[:min(len(groupID), 200)], "err", err)
	}
	return err
}

// IsFull reports whether a tenant to which a group belongs has no room for a further group, or for more offsets.
func (m *Monitor) IsFull(groupID string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.rules.OfGroup(groupID) {
		before, since := m.admittedBefore[t.Prefix], m.admitted[t.Prefix]
		groups := m.stored[t.Prefix+groupsSuffix] + int64(len(before.groups)+len(since.groups))
		more := before.offsetBytes + since.offsetBytes + 1
		if t.CheckGroups(groups+1) != nil || t.CheckOffsets(m.stored[t.Prefix]+more, m.stored[t.Prefix+offsetsSuffix]+more) != nil {
			return true
		}
	}
	return false
}

func (m *Monitor) admitGroupLocked(groupID string, isNew bool, storedBytes int64) error {
	tenants := m.rules.OfGroup(groupID)
	for _, t := range tenants {
		before, since := m.admittedBefore[t.Prefix], m.admitted[t.Prefix]
		_, wasCounted := before.groups[groupID]
		_, isCounted := since.groups[groupID]
		if isNew && !wasCounted && !isCounted {
			if err := t.CheckGroups(m.stored[t.Prefix+groupsSuffix] + int64(len(before.groups)+len(since.groups)) + 1); err != nil {
				return err
			}
		}
		more := before.offsetBytes + since.offsetBytes + storedBytes
		if storedBytes > 0 {
			if err := t.CheckOffsets(m.stored[t.Prefix]+more, m.stored[t.Prefix+offsetsSuffix]+more); err != nil {
				return err
			}
		}
	}
	for _, t := range tenants {
		a := m.admitted[t.Prefix]
		a.offsetBytes += storedBytes
		if _, isLimited := t.Limits[tenant.MaxGroups]; isLimited && isNew {
			if a.groups == nil {
				a.groups = map[string]struct{}{}
			}
			a.groups[groupID] = struct{}{}
		}
		m.admitted[t.Prefix] = a
	}
	return nil
}
