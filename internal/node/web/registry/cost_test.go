//go:build peers && linux && !race

package registry

import (
	"encoding/base64"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// repeated joins a format for the numbers from 1 to count. In it $N is the number and $M the next one.
func repeated(format, separator string, count int) string {
	parts := make([]string, count)
	for i := range parts {
		parts[i] = strings.ReplaceAll(strings.ReplaceAll(format, "$N", fmt.Sprint(i+1)), "$M", fmt.Sprint(i+2))
	}
	return strings.Join(parts, separator)
}

func nested(before, innermost, after string, depth int) string {
	return strings.Repeat(before, depth) + innermost + strings.Repeat(after, depth)
}

func descriptor(fields int) string {
	m := &descriptorpb.DescriptorProto{Name: new("M")}
	for i := range int32(fields) {
		m.Field = append(m.Field, &descriptorpb.FieldDescriptorProto{Name: new(fmt.Sprint("f", i)),
			Number: new(20_000 + i), Type: new(descriptorpb.FieldDescriptorProto_TYPE_BOOL)})
	}
	data, _ := proto.Marshal(&descriptorpb.FileDescriptorProto{Syntax: new("proto3"), MessageType: []*descriptorpb.DescriptorProto{m}})
	return base64.StdEncoding.EncodeToString(data)
}

const proto3 = `syntax="proto3";`

// shapes make schemas of a size. Their names begin with the type.
var shapes = map[string]func(n int) string{
	"AVRO deep":    func(n int) string { return nested(`{"type":"array","items":`, `"int"`, "}", n) },
	"AVRO values":  func(n int) string { return `{"type":"int","a":[` + repeated("0", ",", n) + `]}` },
	"AVRO escapes": func(n int) string { return `{"type":"int","a":[` + repeated(`"\n"`, ",", n) + `]}` },
	"AVRO fields": func(n int) string {
		return `{"type":"record","name":"R","fields":[` + repeated(`{"name":"f$N","type":"int"}`, ",", n) + `]}`
	},
	"AVRO symbols": func(n int) string { return `{"type":"enum","name":"E","symbols":[` + repeated(`"s$N"`, ",", n) + `]}` },
	"AVRO self-referring": func(n int) string {
		return `{"type":"record","name":"R","fields":[{"name":"f","type":[` +
			repeated(`{"type":"record","name":"n$N.R","fields":[{"name":"f","type":"R"}]}`, ",", n) + `]}]}`
	},
	"JSON deep":       func(n int) string { return nested(`{"items":`, `{}`, "}", n) },
	"JSON properties": func(n int) string { return `{"properties":{` + repeated(`"$N":{}`, ",", n) + `}}` },
	"JSON schemas":    func(n int) string { return `{"allOf":[` + repeated(`{}`, ",", n) + `]}` },
	"JSON branches":   func(n int) string { return `{"anyOf":[` + repeated(`{"const":$N}`, ",", n) + `]}` },
	"JSON enum":       func(n int) string { return `{"enum":[` + repeated(`$N`, ",", n) + `]}` },
	"JSON ids":        func(n int) string { return `{"allOf":[` + repeated(`{"$id":"a$N"}`, ",", n) + `]}` },
	"JSON self-referring": func(n int) string {
		return `{"$ref":"#/$defs/1","$defs":{` + repeated(`"$N":{"items":{"$ref":"#/$defs/$M"}}`, ",", n) + fmt.Sprintf(`,"%d":{"$ref":"#"}}}`, n+1)
	},
	"PROTOBUF deep":       func(n int) string { return proto3 + nested("message M{", "", "}", n) },
	"PROTOBUF fields":     func(n int) string { return proto3 + "message M{" + repeated("bool f$N=2000$N;", "", n) + "}" },
	"PROTOBUF descriptor": descriptor,
	"PROTOBUF maps":       func(n int) string { return proto3 + "message M{" + repeated("map<bool,M>f$N=2000$N;", "", n) + "}" },
	"PROTOBUF enum":       func(n int) string { return proto3 + "enum E{Z=0;" + repeated("V$N=$N;", "", n) + "}" },
	"PROTOBUF options": func(n int) string {
		return proto3 + "message M{" + repeated("bool f$N=2000$N[deprecated=true];", "", n) + "}"
	},
	"PROTOBUF dense fields": func(n int) string {
		return proto3 + "message M{}" + repeated("message M$N{M a=1;M b=2;M c=3;M d=4;M e=5;M f=6;M g=7;M h=9;M i=8;}", "", n)
	},
	"PROTOBUF messages": func(n int) string { return proto3 + repeated("message M$N{}", "", n) },
	"PROTOBUF oneofs":   func(n int) string { return proto3 + "message M{" + repeated("oneof o$N{M f$N=$N;}", "", n) + "}" },
	"PROTOBUF ranges":   func(n int) string { return proto3 + "message M{reserved " + repeated("2,1", ",", n) + ";}" },
	"PROTOBUF extends":  func(n int) string { return "message M{}" + repeated("extend M{M f$N=$N;}", "", n) },
	"PROTOBUF values":   func(n int) string { return "option(a)={" + repeated("b:1 a:2", " ", n) + "};" },
	"PROTOBUF pieces": func(n int) string {
		return "extend M{M a=1;}message M{M f=1[" + repeated("(a).b.c=1", ",", n) + "];}"
	},
	"PROTOBUF long names": func(n int) string {
		return "package " + strings.Repeat("a", 200) + ";message M{" + repeated("M f$N=$N;", "", n) + "}"
	},
	"PROTOBUF comments": func(n int) string { return proto3 + repeated("/**/", "", n) + "message M{}" },
	"PROTOBUF texts":    func(n int) string { return proto3 + "option go_package=" + repeated(`""`, "", n) + ";" },
	"PROTOBUF self-referring": func(n int) string {
		return proto3 + repeated("message M$N{M$M f=1;}", "", n) + fmt.Sprintf("message M%d{M1 f=1;}", n+1)
	},
}

// processorTime returns the CPU time of the process.
func processorTime() time.Duration {
	var u syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// Each shape is tried in sizes up to one that is rejected. A schema costs what a request does with it in one turn: it is read and
// gets its text and its form, or an earlier version like it is read and compared with it in both directions.
func TestCostOfHostileSchemas(t *testing.T) { checkCostOfHostileSchemas(t, false) }

// checkCostOfHostileSchemas checks memory. If timed is true, it tries more sizes and checks the least CPU time of three runs.
func checkCostOfHostileSchemas(t *testing.T, timed bool) {
	const mostBytes, mostTime = 64 << 20, time.Second
	runs, factor := 1, 25.0
	if timed {
		runs, factor = 3, 1.25
	}
	for _, name := range slices.Sorted(maps.Keys(shapes)) {
		kind, _, _ := strings.Cut(name, " ")
		var worst [2]struct {
			time  time.Duration
			bytes uint64
		}
		measure := func(step int, f func()) {
			least := time.Hour
			for i := 0; i < runs && least > worst[step].time; i++ {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				began := processorTime()
				f()
				least = min(least, processorTime()-began)
				runtime.ReadMemStats(&after)
				worst[step].bytes = max(worst[step].bytes, after.TotalAlloc-before.TotalAlloc)
			}
			worst[step].time = max(worst[step].time, least)
		}
		largest := 0
		for n, accepted := 24, true; accepted; n = int(float64(n) * factor) {
			text := shapes[name](n)
			if len(text) > document.DefaultMaxBytes { // end with a size just below the limit
				n, accepted = int(float64(n)*document.DefaultMaxBytes/float64(len(text))), false
				text = shapes[name](n)
			}
			fits := false
			next := submittedSchema{kind: kind}
			measure(0, func() { fits = next.read(text, nil, true) == nil })
			accepted = accepted && fits
			if fits {
				largest = n
				measure(1, func() { Full.compare(next, &Version{Schema: &Schema{Type: kind, Text: text}}, nil) })
			}
		}
		t.Logf("%-24s accepted at %6d; read: %3d ms, %2d MB; compared: %3d ms, %2d MB", name, largest,
			worst[0].time.Milliseconds(), worst[0].bytes>>20, worst[1].time.Milliseconds(), worst[1].bytes>>20)
		if largest == 0 || max(worst[0].bytes, worst[1].bytes) > mostBytes || (timed && max(worst[0].time, worst[1].time) > mostTime) {
			t.Errorf("%s costs too much, or is never accepted", name)
		}
	}
}
