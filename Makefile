# Everything that can be done with this repository. `make help` lists the main targets, `make help-tests` the others.
# Both print the text after ## of a target; ##@ begins a group.

GO      ?= go
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
LDFLAGS := -s -w -X main.version=$(VERSION)
BIN     ?= bin/barnabas

# Tests measure, and tools come before what uses them. Only test-peers sets TWO_AT_ONCE, for targets that need no order.
ifndef TWO_AT_ONCE
.NOTPARALLEL:
endif

.PHONY: build run cluster test test-peers check clean help help-tests

build: ## the one static binary, bin/barnabas
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $(BIN) ./cmd/barnabas

run: build ## a broker on port 9092 with data in the default directory
	./$(BIN)

cluster: build ## three brokers on this machine, until interrupted; it says how to use them
	./$(BIN) dev-cluster

test: check go-tests ## checks, and all Go tests that need only Go: no root, no other program

# These wait for servers half of the time, so two run at once, the longest first. robustness-short measures latencies, and runs alone.
SAMPLES := faults-short interop-short deploy-test suites-short conformance-short torture-short diskdiff security-short

test-peers: tools race ## the rest of CI: the race detector, Java, Python, Kerberos, images; installs them as root or by sudo
	$(MAKE) --jobs=2 --output-sync=target --no-print-directory TWO_AT_ONCE=true $(SAMPLES)
	$(MAKE) --no-print-directory robustness-short

check: fmt vet vet-others lint ## format, vet, lint

clean: ## removes bin/ and dist/
	rm -rf bin dist

MAIN := run build cluster test test-peers check unit bench release clean help-tests
HELP := awk -F ':.*\#\# ' -v main='$(MAIN)'

help:
	@$(HELP) 'NF == 2 { text[$$1] = $$2 } END { n = split(main, names, " "); for (i = 1; i <= n; i++) printf "make %-11s %s\n", names[i], text[names[i]] }' $(MAKEFILE_LIST)

help-tests: ## all other targets, by group
	@$(HELP) '/^##@/ { print gap substr($$0, 5); gap = "\n" } /^[a-z]/ && NF == 2 && !index(" " main " ", " " $$1 " ") { printf "  %-20s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Go code
.PHONY: tools fmt vet vet-others portable lint vulnerabilities go-tests unit race fuzz

tools: ## installs every program, header and module that tests use (internal/testkit/tools): from Debian's or Ubuntu's packages, as root or by sudo
	@$(GO) run ./tests/tools/install

fmt: ## fails if a file is not gofmt-clean
	@out=$$(gofmt -l $$(git ls-files '*.go')); if [ -n "$$out" ]; then echo "not gofmt-clean:"; echo "$$out"; exit 1; fi

# The build tag "peers" adds the tests that need other programs, and leaves no file out.
vet: ## go vet
	$(GO) vet -tags peers ./...

vet-others: ## checks that the program and brokertest compile for macOS and Windows too
	$(GO) run ./tests/tools/othersystems

portable: ## brokertest with what is written for other systems than Linux, on Linux
	$(GO) test -tags portable -count=1 ./brokertest

lint: ## staticcheck, at the version that go.mod's tool line names
	$(GO) tool staticcheck -tags peers ./...

# Not a tool of go.mod: the scanner is no part of the tests, and needs its database. VULNERABILITIES_FLAGS="-db file:///DIR" names a copy.
GOVULNCHECK = $(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0 $(VULNERABILITIES_FLAGS)

vulnerabilities: ## govulncheck: known vulnerabilities that the code can reach, also in the shell of the image
	$(GOVULNCHECK) ./...
	cd deploy && $(GOVULNCHECK) ./shell

go-tests: ## the tests of make test, each once
	$(GO) test -vet=off -count=1 ./...
	cd deploy && $(GO) test -vet=off -count=1 ./...
	cd deploy/helm && $(GO) test -vet=off -count=1 ./...

unit: ## tests that need only Go, with the invariants on; what has passed and not changed is not run again
	$(GO) test -tags invariants ./...

# hashicorp/raft 1.7.3 has a data race when the address of a peer changes: updateLastAppended reads the peer's id without the lock under which
# startStopReplication replaces the peer. The old and the new id are equal, so it does no harm. The detector skips that package.
# go-zookeeper/zk 1.0.4 has one after it has reconnected: sendSetWatches reads the last transaction id while recvLoop stores a newer one.
# That could miss a change, but zkstore reads everything again after each lost connection.
RACE := -race -gcflags=github.com/hashicorp/raft=-race=false -gcflags=github.com/go-zookeeper/zk=-race=false

# The detector has nothing to find where one goroutine runs at a time. make test runs these packages, so they may have no tagged tests.
# With -short, the tests of random histories take smaller samples than in make test.
SEQUENTIAL := protocol/schema metadata/controller internal/schema/avro internal/schema/jsonschema internal/schema/protobuf \
	tests/docs/references tests/faults/internal/simulation
RACE_PACKAGES = $(filter-out $(addprefix %/barnabas/,$(SEQUENTIAL)),$(shell $(GO) list -tags peers ./...))

race: ## tests with the race detector, also those that need other programs. Up to three failed tests run once more, and are listed as unsteady if they pass then; a data race always fails
	@! grep -l '^//go:build peers' $(addsuffix /*.go,$(SEQUENTIAL))
	@mkdir -p bin && rm -f bin/unsteady-tests
	@$(GO) tool gotestsum --format standard-quiet --hide-summary skipped --rerun-fails=1 --rerun-fails-max-failures=3 --rerun-fails-abort-on-data-race \
		--rerun-fails-run-root-test --rerun-fails-report bin/unsteady-tests --packages '$(RACE_PACKAGES)' -- $(RACE) -tags peers -short -vet=off -timeout 20m
	@if [ -s bin/unsteady-tests ]; then echo "unsteady, each is a fault to be found:"; cat bin/unsteady-tests; fi

fuzz: ## each family of decoders for FUZZTIME minutes (default 10); FUZZFLAGS names families
	./tests/fuzz.sh $(or $(FUZZTIME),10) $(FUZZFLAGS)

##@ Parts of a release
.PHONY: packages image release release-test wheel npm jar manifests deploy-test

packages: ## .deb and .rpm packages for amd64 and arm64 in dist/
	cd deploy && $(GO) run ./packages -version '$(VERSION)' -out ../dist

FIPS := false

image: ## the container image for amd64 and arm64 in dist/, without a container daemon; FIPS=true adds the tag for FIPS 140-3
	cd deploy && $(GO) run ./image -version '$(VERSION)' -out ../dist -fips=$(FIPS)

# RELEASE_KEY=FILE, an OpenPGP key, signs the checksums. IMAGE=REGISTRY/barnabas is the image that the chart installs.
IMAGE :=

release: ## empties dist/, and writes programs, packages, images, chart and test brokers there; needs Maven and a JDK
	rm -rf dist
	$(MAKE) packages image FIPS=true
	cd deploy && $(GO) run ./testbroker -version '$(VERSION)' -out ../dist -platforms all python npm maven
	cd deploy && $(GO) run ./release -version '$(VERSION)' -out ../dist -key '$(abspath $(RELEASE_KEY))' -image '$(IMAGE)'

release-test: ## installs and starts what make release has written, with the same VERSION and IMAGE; needs root and micromamba
	cd deploy && $(GO) test -tags peers -count=1 -v -timeout 30m -run '^TestRelease$$' . -release '$(VERSION)' -release.image '$(IMAGE)'

# The test broker for other languages (docs/guides/testing.md). They are for this machine, unless the command line has PLATFORMS=linux/amd64,darwin/arm64
# or the like. PROGRAM=FILE packs a program that is built already.
DIST := dist
PLATFORMS :=
PROGRAM :=
TEST_BROKER = cd deploy && $(GO) run ./testbroker -version '$(VERSION)' -platforms '$(PLATFORMS)' -program '$(abspath $(PROGRAM))'

wheel: ## the test broker as a Python wheel with a pytest fixture, in dist/python/
	$(TEST_BROKER) -out '$(abspath $(DIST))/python' python

npm: ## the test broker as an npm package, in dist/npm/
	$(TEST_BROKER) -out '$(abspath $(DIST))/npm' npm

jar: ## the test broker as a JUnit 5 extension, in dist/maven/; needs Maven and a JDK
	$(TEST_BROKER) -out '$(abspath $(DIST))/maven' maven

manifests: ## deploy/kubernetes, rendered from the Helm chart
	cd deploy/helm && $(GO) run .

deploy-test: ## what these write, run on this machine or decoded by Kubernetes' types
	cd deploy && $(GO) vet -tags peers ./... && $(GO) test -tags peers -count=1 ./...
	cd deploy/helm && $(GO) test -tags peers -count=1 ./...

include tests/tests.mk
