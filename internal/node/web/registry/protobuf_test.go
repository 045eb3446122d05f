package registry_test

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func shopFile(text string, references ...sr.SchemaReference) sr.Schema {
	return sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; package shop; ` + text, References: references}
}

func TestBreakingChangeOfAnImportIsRejected(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	c, ctx := client(t, b, ""), t.Context()
	for _, tt := range []struct {
		subject, centsType string
		code               int
	}{{"first-value", "int64", 0}, {"second-value", "uint64", 0}, {"third-value", "string", 40901}} {
		_, err := c.RegisterSchema(ctx, tt.subject, shopFile(`message Money { `+tt.centsType+` cents = 1; }`), -1, -1)
		wantCode(t, tt.subject, err, 0)
		order := shopFile(`import "money.proto"; message Order { Money total = 1; }`, sr.SchemaReference{Name: "money.proto", Subject: tt.subject, Version: 1})
		_, err = c.RegisterSchema(ctx, "orders-value", order, -1, -1)
		wantCode(t, "cents as "+tt.centsType, err, tt.code)
	}
}

func TestNormalizeFindsAProtobufFileByItsGeneratedText(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	c, ctx := client(t, b, ""), sr.WithParams(t.Context(), sr.Normalize)
	file := shopFile(`import "google/type/date.proto"; message Order { Line line = 2; google.type.Date day = 1; } message Line {}`)
	generated := shopFile(`import "google/type/date.proto"; message Order { .google.type.Date day = 1; .shop.Line line = 2; } message Line {}`)
	_, err := c.RegisterSchema(ctx, "orders-value", file, -1, -1)
	wantCode(t, "the file", err, 0)
	_, err = c.LookupSchema(ctx, "orders-value", generated)
	wantCode(t, "the look-up", err, 0)
	_, err = c.RegisterSchema(ctx, "orders-value", generated, -1, -1)
	wantCode(t, "the generated text", err, 0)
	if versions, err := c.SubjectVersions(ctx, "orders-value"); err != nil || !slices.Equal(versions, []int{1}) {
		t.Errorf("versions %v, %v", versions, err)
	}
}
