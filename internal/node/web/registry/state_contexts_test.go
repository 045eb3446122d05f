package registry

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestContextsHaveConfluentsRecords(t *testing.T) {
	_, records, err := newState(testMemory()).planRegistration(":.dev:t-value", parsed(t, `"int"`))
	want := `[{{"keytype":"CONTEXT","tenant":"default","context":".dev","magic":0} {"tenant":"default","context":".dev"}} ` +
		`{{"keytype":"SCHEMA","subject":":.dev:t-value","version":1,"magic":1} {"subject":":.dev:t-value","version":1,"id":1,"schema":"\"int\"","deleted":false}}]`
	if got := fmt.Sprintf("%s", records); got != want || err != nil {
		t.Errorf("%s, %v", got, err)
	}
}

// Schemas are registered, imported and deleted at random, while the topic is compacted and read again.
func TestIDNeverMeansTwoSchemas(t *testing.T) {
	seed := rand.Uint64()
	random := rand.New(rand.NewPCG(seed, 0))
	imported := 0
	for range 100 {
		s, meant := newState(testMemory()), map[string]string{}
		var topic []record // compacted
		write := func(records []record, err error) bool {
			do(t, s, records, nil)
			for _, r := range records {
				topic = slices.DeleteFunc(topic, func(old record) bool { return string(old.key) == string(r.key) })
				if r.value != nil {
					topic = append(topic, r)
				}
			}
			return err == nil
		}
		for range 60 {
			context := []string{"", ":.dev:"}[random.IntN(2)]
			subject := fmt.Sprint(context, "t", random.IntN(2))
			given := parsed(t, fmt.Sprintf(`{"type":"fixed","name":"F","size":%d}`, random.IntN(6)))
			id := 0
			switch random.IntN(5) {
			case 0:
				n, records, err := s.planRegistration(subject, given)
				write(records, err)
				id = n
			case 1, 2:
				given.id, given.number = 1+random.IntN(12), random.IntN(4)
				write(s.planSetMode(subject, modeImport, true))
				if write(s.planImportVersion(subject, given)) {
					id = given.id
					imported++
				}
			case 3:
				number := 1 + random.IntN(3)
				for _, forGood := range []bool{false, true} {
					_, records, err := s.planDeleteVersion(subject, number, forGood)
					write(records, err)
				}
				write(s.planDeleteContext(context))
			case 4:
				s = newState(testMemory())
				do(t, s, topic, nil)
			}
			if id == 0 {
				continue
			}
			name := fmt.Sprint(context, id)
			if before, ok := meant[name]; (ok && before != given.text) || s.idSpaceOf(context).schemas[id].Text != given.text {
				t.Fatalf("seed %d: the id %s was %s, and is given to %s", seed, name, before, given.text)
			}
			meant[name] = given.text
		}
	}
	if imported < 100 {
		t.Errorf("seed %d: only %d imports", seed, imported)
	}
}

func TestLostIDsAreNotImported(t *testing.T) {
	earlier, s := newState(testMemory()), newState(testMemory())
	registerIn(t, earlier, ":.dev:t-value", `"int"`)
	s.inheritIDs(earlier, true)
	records, err := s.planSetMode(":.dev:", modeImport, true)
	do(t, s, records, err)
	given := parsed(t, `"long"`)
	given.id = 1
	if _, err := s.planImportVersion(":.dev:t-value", given); err == nil {
		t.Error("the id of a lost schema is imported with another one")
	}
	if id := registerIn(t, s, ":.dev:t-value", `"long"`); id != 2 {
		t.Errorf("the next id is %d", id)
	}
}

// Another registry has given the id again. A broker that reads the topic after its compaction sees only the last record.
func TestIDGivenAgainWithTheSameTextHasItsNewReferences(t *testing.T) {
	s, key := newState(testMemory()), []byte(`{"keytype":"SCHEMA","subject":"t","version":1,"magic":1}`)
	const value = `{"subject":"t","version":1,"id":1,"schema":"[\"N\"]","references":[{"name":"N","subject":"n","version":%d}]}`
	do(t, s, []record{{key, fmt.Appendf(nil, value, 1)}, {key: key}, {key, fmt.Appendf(nil, value, 2)}}, nil)
	if got := s.idSpaceOf("").schemas[1].References; got[0].Version != 2 {
		t.Errorf("the references are %v", got)
	}
}
