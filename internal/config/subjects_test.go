package config

import "testing"

func TestLongestEntryMapsASubject(t *testing.T) {
	const key = "barnabas.schemas.subject.topics="
	subjects := mustLoad(t, "", key+"com.*=all, com.acme.* = acme,com.acme.Order=orders,a=b=c").Broker().SubjectTopics
	for subject, want := range map[string]string{"com.x": "all", "com.acme.Price": "acme",
		"com.acme.Order": "orders", "com.acme.Orders": "acme", "a=b": "c", "com": ""} {
		if got, ok := subjects.Topic(subject); got != want || ok != (want != "") {
			t.Errorf("%s has the topic %q, want %q", subject, got, want)
		}
	}
	for _, wrong := range []string{"orders", "=orders", "a=", "a=*", "a*b=t", ":.dev:a=t", "a=t,a=u"} {
		if _, err := loadText(t, "", key+wrong); err == nil {
			t.Errorf("%s is accepted", wrong)
		}
	}
}
