package planning

import (
	"fmt"
	"strings"
	"testing"
)

func readOffsets(file string) string {
	offsets, err := ReadResetFile(&ResetOptions{File: "-"}, []string{"g"}, strings.NewReader(file))
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(offsets[0])
}

func TestOffsetsAreReadAsSpreadsheetsSaveThem(t *testing.T) {
	for _, file := range []string{
		"t,0,5\nt,1,7", "t,0,5\rt,1,7\r", "t;0;5\r\nt;1;7\r\n", "\nt\t0\t5\nt\t1\t7\n", "t,0,5,\n,,,\nt,1,7,\n", "t,0,5\t\nt,1,7\n",
		"Offset;Note;Topic;Partition\n5;a, b;t;0\n7;;t;1\n", "topic\tnote\tpartition\toffset\nt\t\t0\t5\nt\tx\t1\t7\n",
		"topic,group,partition,offset\nt,g,0,5\nt,g,1,7\nt,h,2,9\n",
		"a;b,t,2,9\ng,t,0,5\ng,t,1,7\n", "# deleted group g; its reset needs --share\ng,t,0,5\ng,t,1,7\n",
		`[{"topic":"t","partition":0,"from":-1,"offset":5},{"topic":"t","partition":1,"offset":7}]`,
	} {
		if got := readOffsets(file); got != "map[t:map[0:5 1:7]]" {
			t.Errorf("%q: %s", file, got)
		}
	}
}

func TestNoOffsetIsLeftOutOrGuessed(t *testing.T) {
	for file, want := range map[string]string{
		"t,0,5\nt,1,7,500\n":                         "line 2",
		"t,0,5,checked\nt,1,7\n":                     "line 2",
		"topic,partition,offset\nt,0,5\nt,1,7,500\n": "line 3",
		"topic,partition,offset,offset\nt,0,5,7\n":   "twice",
		"t,0,1.5E+09\n":                              `"1.5E+09"`,
		",0,5\n":                                     "no topic",
		"h,t,0,5\n":                                  "no offsets of the group g",
		"":                                           "no offsets",
		`[{"topic":"t","partition":1}]`:              "entry 1",
		`[{"topic":"t","offset":7}]`:                 "entry 1",
	} {
		if got := readOffsets(file); !strings.Contains(got, want) {
			t.Errorf("%q: %s", file, got)
		}
	}
}
