package ops

import "testing"

func TestPasswordEndsWithItsLine(t *testing.T) {
	for text, want := range map[string]string{"pw": "pw", "pw\n": "pw", "pw\r\n": "pw", "pw\n\n": "pw", "pw\r\n  \r\n": "pw", " p w \n": " p w ", "pw ": "pw ",
		"p\nw\n": "p\nw", "\n\n": ""} {
		if got := PasswordIn(text); got != want {
			t.Errorf("%q has the password %q, want %q", text, got, want)
		}
	}
}
