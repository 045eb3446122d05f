# `make help` lists the targets: it prints the text after ##. CONTRIBUTING.md shows how to run single tests.

GO      ?= go
VERSION ?= $(shell git describe --tags --match='v*' --always --dirty 2>/dev/null || echo devel)
LDFLAGS := -s -w -X main.version=$(VERSION)
BIN     ?= bin/barnabas

# Everything is compiled with the flags of the release, and so only once. The release has no debug information, so the compiler
# need not generate it. A larger heap also makes the compiler faster.
export CGO_ENABLED := 0
export GOFLAGS := -trimpath -gcflags=all=-dwarf=false -ldflags=-s '-toolexec=env GOGC=400' $(GOFLAGS)

# Some tests measure latencies.
.NOTPARALLEL:
.PHONY: build run cluster test test-peers test-waiting test-race compile-race test-long lint vulnerabilities tools generate bench \
	packages image release release-test wheel npm jar manifests clean help

build: ## the one static binary, bin/barnabas
	$(GO) build -ldflags '$(LDFLAGS)' -o $(BIN) ./cmd/barnabas

run: build ## a broker on port 9092 with data in the default directory
	./$(BIN)

cluster: build ## three brokers on this machine, until interrupted
	./$(BIN) dev-cluster

# Many tests wait more than they compute, so one more package runs than there are cores. make lint runs go vet.
PARALLEL ?= $(shell expr $$(getconf _NPROCESSORS_ONLN) + 1)
TEST     := -vet=off -count=1 -p $(PARALLEL)

# With RERUN=true, as in CI, a few failed tests run once more. Under the race detector they always do.
GO_TEST := $(if $(filter true,$(RERUN)),$(CURDIR)/tests/rerun.sh,$(GO) test)
test: $(if $(filter true,$(RERUN)),bin/gotestsum)

# Only this tier uses Go's test cache. The other tiers depend on programs that the cache does not see. So do the tests of the module
# testbroker: the program's sources are outside that module.
test: ## tier 1: needs only Go, and no root; skips unchanged packages, unless TEST_FLAGS=-count=1
	@mkdir -p bin # a test that created it would change the root folder, and so discard the results of others
	$(GO_TEST) -vet=off -p $(PARALLEL) $(TEST_FLAGS) ./...
	cd testbroker && $(GO_TEST) $(TEST) $(TEST_FLAGS) ./...

# The tests in ALONE measure latencies. Those of deploy mostly wait, so the chart's run beside them.
ALONE := tests/faults/overload

test-peers: test-waiting test-race ## tier 2: with Java, Python, Kerberos, ZooKeeper, images; needs root or sudo
	$(GO_TEST) $(TEST) -tags peers ./$(ALONE)

# The part of tier 2 that often waits for other programs.
test-waiting: tools bin/gotestsum
	tests/tier.sh run peers $(addprefix :!,$(ALONE) $(RACE_FOLDERS) deploy) -- $(GO_TEST) $(TEST) -tags peers -timeout 1h
	(cd deploy/helm && $(GO_TEST) $(TEST) -tags peers -timeout 30m ./...) & helm=$$!; \
		cd deploy && $(GO_TEST) $(TEST) -tags peers -timeout 30m ./...; status=$$?; wait $$helm && exit $$status

# hashicorp/raft 1.7.3 has a data race when the address of a peer changes: updateLastAppended reads the peer's id without the lock under which
# startStopReplication replaces the peer. The old and the new id are equal, so it does no harm. The detector skips that package.
# go-zookeeper/zk 1.0.4 has one after it has reconnected: sendSetWatches reads the last transaction id while recvLoop stores a newer one.
# That could miss a change, but zkstore reads everything again after each lost connection.
RACE := -race -tags peers,invariants -gcflags=github.com/hashicorp/raft=-race=false -gcflags=github.com/go-zookeeper/zk=-race=false

# Go 1.27 gives those two packages allocators that do not tell the detector about reused memory, so it would report races between
# unrelated objects. The programs that tests build keep the usual allocators, and so share the build cache with the other tiers.
RACE_ENV := CGO_ENABLED=1 GOEXPERIMENT=nosizespecializedmalloc
RACE_RUN := '-exec=env -u GOEXPERIMENT'

# The detector makes tests several times slower, so tier 2 has only these packages. The nightly workflow has all.
RACE_FOLDERS  := acl auth log protocol replication metadata/raftstore zkstore internal/node/mirror internal/node/tiering \
	$(addprefix broker/,coordinator group share txn integration network roundtrips)
RACE_PACKAGES := $(RACE_FOLDERS:%=./%/...)

# With -short, the tests of random histories take smaller samples than in make test. With the tag invariants, no panic of a decoder is recovered.
test-race: tools bin/gotestsum ## the part of tier 2 with the race detector; RACE_PACKAGES=./... for all
	$(RACE_ENV) tests/rerun.sh $(TEST) $(RACE) $(RACE_RUN) -short -timeout 1h $(RACE_PACKAGES)

# Fills Go's build cache for test-race. CI does that beside test-waiting.
compile-race:
	$(RACE_ENV) $(GO) list -export -test $(RACE) $(RACE_PACKAGES) >/dev/null

test-long: tools ## tier 3: takes days; ONLY=PATH selects files or folders
	tests/tier.sh run long $(ONLY) -- $(GO) test -vet=off -count=1 -p 1 -v -tags peers,long -timeout 0

lint: bin/golangci-lint ## all linters, and a type check for macOS and Windows
	for module in . deploy deploy/helm testbroker; do (cd $$module && $(CURDIR)/bin/golangci-lint run) || exit; done
	$(GO) run ./tests/tools/othersystems

bin/golangci-lint bin/gotestsum: tools/go.mod
	cd tools && $(GO) build -o ../$@ $$($(GO) list tool | grep '/$(@F)$$')

# The scanner needs its database. VULNERABILITIES_FLAGS="-db file:///DIR" names a copy.
GOVULNCHECK = $(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0 $(VULNERABILITIES_FLAGS)

vulnerabilities: ## govulncheck: known vulnerabilities that the code can reach
	$(GOVULNCHECK) ./...

tools: ## installs the Debian or Ubuntu packages that tiers 2 and 3 use
	@$(GO) run ./tests/tools/install

generate: ## the table of settings and the reference pages, from the code
	$(GO) generate ./internal/config
	$(GO) run ./internal/config/gendoc
	$(GO) test -vet=off ./broker ./broker/activity ./internal/adminapi/incident ./internal/base/mempool ./internal/cli ./internal/client/apply ./metadata \
		-run 'Document|PublishedSchema' -update

bench: ## beside Apache Kafka; needs root; writes or prints the figures of the docs
	$(GO) run ./tests/bench -publish -rounds 3 -warm 16s -measure 3s -equal-rate 1000 -reuse-apache $(BENCH_FLAGS)
	$(GO) run ./tests/bench/interfaces -parts tenfold -rounds 3 -markdown
	$(GO) run ./tests/bench/sizing

packages: ## .deb and .rpm packages for amd64 and arm64 in dist/
	cd deploy && $(GO) run ./packages -version '$(VERSION)' -out ../dist

FIPS := false
# A release also archives the sources of the image's Debian packages.
DEBIAN_SOURCES := false

image: ## container images in dist/; needs Debian or Ubuntu; FIPS=true adds those for FIPS 140-3
	cd deploy && $(GO) run ./image -version '$(VERSION)' -out ../dist -fips=$(FIPS) -debian-sources=$(DEBIAN_SOURCES)

# RELEASE_KEY=FILE, an OpenPGP key, signs the checksums. IMAGE=REGISTRY/barnabas is the image that the chart installs.
IMAGE :=

release: ## replaces dist/ with all files of a release; needs Maven and a JDK
	rm -rf dist
	$(MAKE) packages image FIPS=true DEBIAN_SOURCES=true
	cd deploy && $(GO) run ./testbroker -version '$(VERSION)' -out ../dist -platforms all python npm maven
	cd deploy && $(GO) run ./release -version '$(VERSION)' -out ../dist -key '$(abspath $(RELEASE_KEY))' -image '$(IMAGE)'

# VERSION and IMAGE must be those of make release.
release-test: ## installs and starts the files in dist/; needs root and micromamba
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

clean: ## removes bin/ and dist/
	rm -rf bin dist

help:
	@awk -F ':.*## ' '/^[a-z]/ && NF == 2 { printf "%-16s %s\n", $$1, $$2 }' Makefile
