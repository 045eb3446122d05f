module github.com/barnabas-broker/barnabas/testbroker

// Since Go 1.21, this line raises the same line in the go.mod of each application that imports the module. 1.20 is the last version
// that does not. For the same reason, the module must not require any other module.
go 1.20
