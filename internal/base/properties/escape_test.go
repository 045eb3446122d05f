package properties

import "testing"

func TestEscapedValueIsReadBack(t *testing.T) {
	for _, value := range []string{"", " a ", "=a:b#!", `C:\users\`, "a\r\nb=c\t", "é€😀", `\u0041`} {
		entries, err := Parse([]byte(EscapeKey(value) + "=" + Escape(value) + "\nnext=1"))
		if err != nil || len(entries) != 2 || entries[0].Name != value || entries[0].Value != value {
			t.Errorf("%q came back as %+v, %v", value, entries, err)
		}
	}
}
