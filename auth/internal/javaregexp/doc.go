// Package javaregexp applies the regular expressions of Kafka's mapping rules as Java does, on Go's RE2: full matches,
// replaceAll and replaceFirst with Java's replacement syntax, and Java's conversion to upper and lower case.
//
// No rule may silently map a name to another user than it does in Java. So [Compile] rejects patterns with features that RE2
// lacks (look-around, back-references, possessive quantifiers) or reads differently (class intersections and unions, octal
// numbers, the flag U). [Regexp.Check] rejects input that contains characters which Java and RE2 treat differently. As in
// Java 19 and later, \b treats only ASCII characters as word characters. A [Regexp] is immutable.
package javaregexp
