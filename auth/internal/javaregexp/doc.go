// Package javaregexp evaluates Java regular expressions with Go's regexp package (RE2). Kafka's rules for mapping a certificate's
// subject or a Kerberos principal to a user name are written in Java's syntax. The package provides what those rules need:
// matches of the whole input, replaceAll and replaceFirst with Java's replacement syntax, and Java's conversion to upper and
// lower case.
//
// If a rule gave a different result here than in Java, a client would silently become a different user. So the package returns an
// error where the results could differ. [Compile] rejects patterns with features that RE2 lacks (look-around, back-references,
// possessive quantifiers) or interprets differently (class intersections and unions, octal numbers, the flag U). [Regexp.Check]
// rejects input that contains characters which Java and RE2 treat differently.
//
// As in Java 19 and later, \b treats only ASCII characters as word characters. A [Regexp] is immutable.
package javaregexp
