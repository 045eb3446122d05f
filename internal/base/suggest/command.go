// Package suggest builds the commands that logs, errors, incidents and pages suggest to an operator. Any goroutine may call it.
//
// Clients choose the names in such a command, and the operator pastes it into a shell, often without reading it. On its way the command
// may be quoted by the log, encoded as JSON, put between backticks or shown as HTML. No way of quoting survives all of these, so
// [Command] accepts only the names that none of them changes. For any other name there is no command, and the reader learns why.
package suggest

import (
	"fmt"
	"slices"
	"strings"
)

// Line is a command line, or the reason why there is none. The zero value is no suggestion at all.
type Line struct {
	text    string // empty if there is no command
	name    string // the command without its values, such as "group describe ..."
	problem string // what is wrong with a value, such as "contains a quote"
}

// Options are flags and their values, for a command whose flags are known only at run time.
type Options []string

// Command builds a command line, such as Command("barnabas group reset-offsets %s --topic %s --execute", group, topic).
//
// The format is the program's own text. Each of its words may have the verbs %s, %d and %v, and stays one word for the shell. As a
// whole word, %s also takes a []string or [Options], which become several words. Write the arguments of a command before its flags:
// if an argument begins with a hyphen, Command moves it behind the flags and "--", because it would otherwise be read as a flag.
func Command(format string, values ...any) Line {
	return build(format, values, problemOfName)
}

// Unlogged is like [Command] for a line with values that are no names, such as a filter, a record or a path, and that the reader gets
// exactly as it is. Its values may be empty or long, and may have quotes, backslashes, line ends and any spaces. Such a line must never
// reach a log: the log doubles each backslash, and the shell would then run a part of the value.
func Unlogged(format string, values ...any) Line {
	return build(format, values, func(text string) string { return problemOfText(strings.ReplaceAll(text, "\n", "")) })
}

func build(format string, values []any, problemOf func(string) string) Line {
	line := Line{name: nameOf(format)}
	// The words before the first flag are the command and its arguments. What follows an operator, such as ">", is for the shell.
	var arguments, flags, rest []string
	section, firstHyphen := &arguments, -1
	for _, pattern := range strings.Fields(format) {
		count := strings.Count(pattern, "%")
		if count > len(values) {
			return Line{name: line.name, problem: "is missing"}
		}
		own := values[:count]
		values = values[count:]
		isOptions := false
		if count == 1 {
			_, isOptions = own[0].(Options)
		}
		switch {
		case strings.ContainsAny(pattern, "<>|&;"):
			section = &rest
		case section == &arguments && (pattern[0] == '-' || isOptions):
			section = &flags
		}
		if count == 0 {
			*section = append(*section, pattern)
			continue
		}
		words, parts := expand(pattern, own)
		for _, part := range parts {
			if line.problem = problemOf(part); line.problem != "" {
				return line
			}
		}
		for _, word := range words {
			if section == &arguments && firstHyphen < 0 && strings.HasPrefix(word, "-") {
				firstHyphen = len(arguments)
			}
			*section = append(*section, quote(word))
		}
	}
	words := slices.Concat(arguments, flags, rest)
	if firstHyphen >= 0 {
		words = slices.Concat(arguments[:firstHyphen], flags, []string{"--"}, arguments[firstHyphen:], rest)
	}
	line.text = strings.Join(words, " ")
	return line
}

// expand returns the words that one word of a format stands for, and the text of each value in them.
func expand(pattern string, values []any) (words, parts []string) {
	for _, value := range values {
		switch list := value.(type) {
		case []string:
			return list, list
		case Options:
			return list, list
		}
		parts = append(parts, fmt.Sprint(value))
	}
	return []string{fmt.Sprintf(pattern, values...)}, parts
}

// nameOf returns a format with dots for its values. It leaves out the program's name, so that the result is not taken for a command.
func nameOf(format string) string {
	return strings.NewReplacer("%s", "...", "%d", "...", "%v", "...").Replace(strings.TrimPrefix(format, "barnabas "))
}

// Join connects commands by an operator of the shell, such as "&&" or "|". If one of them is missing, there is no command, because the
// others would do only a part of the work.
func Join(operator string, lines ...Line) Line {
	var texts []string
	for _, line := range lines {
		if line.text == "" {
			return line
		}
		texts = append(texts, line.text)
	}
	return Line{text: strings.Join(texts, " "+operator+" ")}
}

// Subshell puts the line in parentheses, so that a pipe takes the output of all of its commands.
func (l Line) Subshell() Line {
	if l.text != "" {
		l.text = "(" + l.text + ")"
	}
	return l
}

// Text returns the command, or "" if there is none.
func (l Line) Text() string { return l.text }

// Reason returns a clause that says why there is no command, or "" if there is one.
func (l Line) Reason() string {
	if l.problem == "" {
		return ""
	}
	return "no command is suggested, because a value in it " + l.problem
}

// String returns the command in backticks, as a part of a sentence. If there is none, it returns words that fit in the same place.
func (l Line) String() string {
	if l.text == "" {
		return l.Bare()
	}
	return "`" + l.text + "`"
}

// Bare is like String without the backticks. It is for a flag that the reader should add, such as Command("--accept %s", name).
func (l Line) Bare() string {
	if l.problem != "" {
		return l.name + " (" + l.Reason() + ")"
	}
	return l.text
}

// OrComment returns the command, for a line of its own. If there is none, it returns the reason as a comment of the shell.
func (l Line) OrComment() string {
	if l.problem != "" {
		return "# " + l.Reason()
	}
	return l.text
}
