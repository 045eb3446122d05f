package s3store

import (
	"fmt"
	"net/http"
	"testing"
)

func TestOnlyRulesForOurCurrentObjectsAreReported(t *testing.T) {
	const on, expires = "<Status>Enabled</Status>", "<Expiration><Days>30</Days></Expiration>"
	filter := func(content string) string { return "<Filter>" + content + "</Filter>" }
	movesTo := func(class string) string {
		return "<Transition><Days>1</Days><StorageClass>" + class + "</StorageClass></Transition>"
	}
	const tag = "<Tag><Key>k</Key><Value>v</Value></Tag>"
	deletes := Policies{Expiration: "r"}
	for _, tt := range []struct {
		rule string
		want Policies
	}{
		{on + expires, deletes},
		{on + expires + filter("<Prefix>p</Prefix>"), deletes},
		{on + expires + filter("<Prefix>p/v1/data/01</Prefix>"), deletes},
		{on + expires + filter("<ObjectSizeGreaterThan>1000000</ObjectSizeGreaterThan>"), deletes},
		{on + "<Expiration><Date>2030-01-01T00:00:00Z</Date></Expiration>", deletes},
		{on + movesTo("DEEP_ARCHIVE"), Policies{Archiving: "r"}},
		{on + movesTo("GLACIER_IR"), Policies{}},
		{on + expires + filter("<Prefix>p2/</Prefix>"), Policies{}},
		{on + expires + filter("<And><Prefix>q/</Prefix><ObjectSizeLessThan>9</ObjectSizeLessThan></And>"), Policies{}},
		{on + expires + "<Prefix>q/</Prefix>", Policies{}},
		{on + expires + filter(tag), Policies{}},
		{on + expires + filter("<And><Prefix>p/</Prefix>"+tag+"</And>"), Policies{}},
		{"<Status>Disabled</Status>" + expires, Policies{}},
		{on + "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>", Policies{}},
		{on + "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>", Policies{}},
	} {
		s := open(t, serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("ETag", `"1"`)
			w.Header().Set("X-Amz-Expiration", "wrong")
			fmt.Fprintf(w, "<LifecycleConfiguration><Rule><ID>r</ID>%s</Rule></LifecycleConfiguration>", tt.rule)
		}))
		if got, err := ReadPolicies(t.Context(), s, "v1/state/", "v1/data/"); got != tt.want || err != nil {
			t.Errorf("%s: %+v, %v", tt.rule, got, err)
		}
	}
}

func TestWriteResponseRevealsUnreadableRules(t *testing.T) {
	s := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		w.Header().Set("X-Amz-Expiration", "soon")
		if r.Method == http.MethodGet {
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
		}
	}))
	p, err := ReadPolicies(t.Context(), s, "v1/data/")
	must(t, err)
	wantFailure(t, p.RulesErr, "AccessDenied")
	if p.Expiration != "soon" {
		t.Errorf("%+v", p)
	}
}

func TestEncryptionThatTheServerDoesNotConfirmIsReported(t *testing.T) {
	for _, tt := range []struct {
		asked, confirmed string
		want             bool
	}{
		{"AES256", "", true},
		{"aws:kms", "AES256", true},
		{"AES256", "AES256", false},
		{"", "AES256", false},
	} {
		o := serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("ETag", `"1"`)
			w.Header().Set("X-Amz-Server-Side-Encryption", tt.confirmed)
		})
		o.Encryption = tt.asked
		if p, err := ReadPolicies(t.Context(), open(t, o), "v1/data/"); p.IgnoresEncryption != tt.want || err != nil {
			t.Errorf("%+v: %+v, %v", tt, p, err)
		}
	}
}

func TestArchiveTiersOfIntelligentTieringAreReported(t *testing.T) {
	const rule = "<Rule><Status>Enabled</Status><Transition><Days>1</Days><StorageClass>INTELLIGENT_TIERING</StorageClass></Transition></Rule>"
	const on, denied = "<Status>Enabled</Status>", "denied"
	for _, tt := range []struct{ class, rule, tier, want string }{
		{"", rule, on, "cold"},
		{"INTELLIGENT_TIERING", "", on + "<Filter><Prefix>p/</Prefix></Filter>", "cold"},
		{"", "", on, ""},
		{"", rule, "<Status>Disabled</Status>", ""},
		{"", rule, on + "<Filter><Prefix>q/</Prefix></Filter>", ""},
		{"", rule, on + "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter>", ""},
		{"", rule, denied, ""},
	} {
		o := serve(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("ETag", `"1"`)
			switch {
			case !r.URL.Query().Has("intelligent-tiering"):
				fmt.Fprintf(w, "<LifecycleConfiguration>%s</LifecycleConfiguration>", tt.rule)
			case tt.tier == denied:
				respondWithError(w, http.StatusForbidden, "AccessDenied")
			default:
				fmt.Fprintf(w, "<Output><IntelligentTieringConfiguration><Id>cold</Id>%s</IntelligentTieringConfiguration></Output>", tt.tier)
			}
		})
		o.StorageClass = tt.class
		if p, err := ReadPolicies(t.Context(), open(t, o), "v1/data/"); err != nil || p.ArchiveTier != tt.want || (p.TiersErr != nil) != (tt.tier == denied) {
			t.Errorf("%+v: %+v, %v", tt, p, err)
		}
	}
}
