package kafkatools

// InsteadOfTools is for the test that runs the commands, which must import package cli.
var InsteadOfTools = insteadOfTools
