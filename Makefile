# CI runs these same targets. They need Go, git, make and a module proxy. A target's help text lists any other needs.
.DEFAULT_GOAL := help
.PHONY: help build run image deb dist start stop clear cluster-status add-samples acceptance test-compose debian-tree test-package released test-upgrade test-upgrade-older caddy prometheus jaeger tofu nfpm cluster check test test-rules test-disks test-system test-ways-out test-observability test-clients client-packages test-page screenshot test-install cross test-platforms race simulate simulate-store simulate-virtual chaos mutants mutants-apply stress fuzz bench profile lint lint-format lint-vet lint-idioms lint-static lint-dead lint-modules rewrite proto reproducible vulnerabilities clean

BINARY    := bin/estorajed
ARCH      ?= amd64 arm64
DEBS      ?= bin
DIST      ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
ARGS      ?=
QUICK     ?=
SEED      ?=
PROFILE   ?=
BASE      ?=
PART      ?=
TOOLS     ?=
SECONDS   ?= 60
FUZZTIME  ?= 30s
FUZZ      ?= cmd internal
VULNDB    ?=
SHOTS     ?=
DATA      ?= data-cluster
TREE      ?= bin/.debian
# The commits of the releases 0.1 to 0.6. Each must work in a cluster with the current code.
RELEASED  := acff133 7532159 79037c4 7e26c03d 557fc61a 69e46b44
LAST      := $(lastword $(RELEASED))
OLDER     := $(filter-out $(LAST),$(RELEASED))
# Go module versions of the third-party programs that are built below. They can differ from the release numbers: module
# v0.316 is Prometheus 3.16, and module v1.75 contains Jaeger 2.12.
CADDY     := v2.11.9
JAEGER    := v1.75.0
PROMETHEUS         := v0.316.0
PROMETHEUS_VERSION := -X github.com/prometheus/common/version.Version=3.16.0
PROMETHEUS_TAGS    := netgo,remove_all_sd,enable_dns_sd
NFPM      := v2.45.2
TOFU      := v1.10.10
IMAGE     ?= estorajed
RELEASE   := $(shell sed -n 's/^const release = "\(.*\)"$$/\1/p' internal/cli/version.go)
VERSION    = $(RELEASE)+$(shell git describe --always --dirty --abbrev=7 --exclude '*' 2>/dev/null || echo unknown)
REVISION   = $(shell git rev-parse -q --verify HEAD 2>/dev/null || echo unknown)
# The tests take their seeds from the turn, so all commits of one change get the same seeds. See .ci/turn.
export TURN := $(or $(TURN),$(shell sed -n 's/^turn //p' .ci/turn.txt 2>/dev/null))
TOOL      := go tool -modfile=.ci/tools.mod
# What 'make cross' builds. These binaries only prove that the code compiles and works, so they are not optimised.
PLATFORMS ?= linux/386 linux/arm darwin/arm64 darwin/amd64
CROSS     := -gcflags='all=-N -l -dwarf=false -c=1'
# The packages that have a portable way beside Linux's. The build tag 'portable' selects it on Linux.
PORTABLE  := ./internal/cli/archive ./internal/store/disk ./internal/store/datadir ./internal/base/exclusive ./internal/base/socket
# The packages of 'make test'. The bench and the chaos campaign need Linux. The slowest start first.
SLOWEST   := $(addprefix ./internal/,testing/acceptance store)
TESTED     = $(SLOWEST) $(filter-out $(SLOWEST) $(if $(filter linux,$(shell go env GOOS)),,%/bench %/chaos),$(EVERY))
EVERY      = $(subst $(shell go list -m),.,$(shell go list -e ./...))
# The packages of 'make check': none that starts a node, and none that simulates whole clusters.
CHECKED    = $(filter-out %/acceptance %/cluster %/node %/devcluster %/simulation %/virtual,$(TESTED))
# The packages of 'make race'. The excluded ones only check files and scripts, or run a daemon and depend on its timing.
RACED      = $(filter-out ./internal %/acceptance %/bench %/devcluster,$(TESTED))
MUTATED    = $(call having,^func TestMutants)
# $(call having,PATTERN) lists the packages with a test file that matches.
having     = $(sort $(patsubst %/,%,$(dir $(shell grep -rl --include='*_test.go' '$1' ./cmd ./internal))))

# Binaries for releases and benchmarks are optimised with the profile in cmd/estorajed/default.pgo. Using a profile
# recompiles every package, so the targets on the next line turn it off and share the same cached packages. The tests of
# the image, the Debian package and the dashboards keep the profile, because they run the build that is shipped.
check test test-disks test-system test-ways-out test-upgrade test-upgrade-older test-clients client-packages test-install cross test-platforms race simulate simulate-store simulate-virtual chaos mutants mutants-apply stress fuzz lint vulnerabilities: export GOFLAGS += -pgo=off

help: ## print this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-18s %s\n", $$1, $$2 }' Makefile

build: ## bin/estorajed, static, stamped with version and revision; QUICK=1 reuses the packages compiled for the tests, and is not for shipping
	$(if $(QUICK),go build -pgo=off,CGO_ENABLED=0 go build -trimpath) -buildvcs=false -ldflags '-X main.version=$(VERSION) -X main.revision=$(REVISION)' -o $(BINARY) ./cmd/estorajed

run: build ## build and start one node, its data in ./data; ARGS='-port 8080' for flags
	@test ! -d data/cluster || go run ./internal/tools/devcluster -former data/cluster -move-only
	exec $(BINARY) $(ARGS)

# The 'program' macro builds a third-party program, such as Caddy, into bin/. It runs 'go build' inside the module
# cache, with the program's own go.mod and go.sum. 'go install' would refuse some of the programs, and would not stamp
# their versions. The programs need not be fast, so inlining and debug information are turned off. That saves a third of
# the build time. A newer version of a program may need a newer Go.
# $(call program,NAME,MODULE,VERSION OF THE MODULE,PACKAGE,LDFLAGS,TAGS)
define program
	@test -x bin/$1 && test "$$(cat bin/.$1 2>/dev/null)" = '$3' || { \
		echo 'building $1 ($3)'; \
		dir=$$(go mod download -json $2@$3 | sed -n 's/^[[:space:]]*"Dir": "\(.*\)",$$/\1/p') && \
		CGO_ENABLED=0 GOWORK=off GOFLAGS=-buildvcs=false go build -C "$$dir" -trimpath -gcflags 'all=-dwarf=false -l -c=1' -tags '$6' -ldflags '-s -w $5' -o '$(CURDIR)/bin/$1' ./$4 && \
		echo '$3' > bin/.$1; \
	}
endef

caddy: ## bin/caddy, the balancer of make cluster and of the tests; the first build takes about two minutes
	$(call program,caddy,github.com/caddyserver/caddy/v2,$(CADDY),cmd/caddy,-X github.com/caddyserver/caddy/v2.CustomVersion=$(CADDY),nobadger nomysql nopgx)

prometheus: ## bin/prometheus and bin/promtool, for the tests of dashboards and alerts; the first build takes about four minutes
	$(call program,promtool,github.com/prometheus/prometheus,$(PROMETHEUS),cmd/promtool,$(PROMETHEUS_VERSION),$(PROMETHEUS_TAGS))
	$(call program,prometheus,github.com/prometheus/prometheus,$(PROMETHEUS),cmd/prometheus,$(PROMETHEUS_VERSION),$(PROMETHEUS_TAGS))

jaeger: ## bin/jaeger, for the tests of traces; the first build takes about five minutes
	$(call program,jaeger,github.com/jaegertracing/jaeger,$(JAEGER),cmd/jaeger,-X github.com/jaegertracing/jaeger/internal/version.latestVersion=v2.12.0)

tofu: ## bin/tofu, OpenTofu for make test-clients; the first build takes about four minutes
	$(call program,tofu,github.com/opentofu/opentofu,$(TOFU),cmd/tofu,-X github.com/opentofu/opentofu/version.dev=no)

image: ## the container image estorajed: the daemon and nothing else (needs Docker); IMAGE=name:tag
	@mkdir -p bin/image/data && install -d -m 1777 bin/image/root/tmp
	@$(MAKE) -s build BINARY=bin/image/estorajed GOOS=linux
	docker build -q -t '$(IMAGE)' -f packaging/Dockerfile --build-arg VERSION='$(VERSION)' --build-arg REVISION='$(REVISION)' bin/image

nfpm: ## bin/nfpm, which makes the Debian package
	$(call program,nfpm,github.com/goreleaser/nfpm/v2,$(NFPM),cmd/nfpm,-X main.version=$(NFPM))

deb: nfpm ## bin/estorajed_VERSION_ARCH.deb, the Debian package; ARCH=amd64 builds only that architecture
	@have=$$(go env GOVERSION); want=$$(sed -n 's/^toolchain //p' "$$(go list -m -f '{{.GoMod}}' go.etcd.io/etcd/server/v3)"); \
		printf '%s\n' "$$want" "$$have" | sort -C -V || echo "warning: $$have lacks fixes of $$want, which etcd is built with; to use that: GOTOOLCHAIN=$$want make deb" >&2
	@rm -f $(DEBS)/estorajed_*.deb; mkdir -p $(DEBS)
	@for arch in $(ARCH); do \
		$(MAKE) -s build BINARY=bin/deb/estorajed GOOS=linux GOARCH=$$arch && packaging/deb/build.sh $$arch '$(VERSION)' $(DEBS) || exit; \
	done

dist: ## bin/dist: what a release publishes, with SHA256SUMS; DIST=linux/amd64 builds only that platform (needs GNU tar and coreutils)
	@rm -rf bin/dist bin/.dist; mkdir -p bin/.dist
	$(if $(filter linux/%,$(DIST)),@$(MAKE) -s deb ARCH='$(notdir $(filter linux/%,$(DIST)))' DEBS=bin/.dist)
	@for platform in $(DIST); do \
		os=$${platform%/*} arch=$${platform#*/}; \
		$(MAKE) -s build BINARY=bin/archive/estorajed GOOS=$$os GOARCH=$$arch && packaging/archive.sh $$os $$arch '$(VERSION)' bin/archive/estorajed bin/.dist || exit; \
	done
	@cd bin/.dist && sha256sum estorajed_* > SHA256SUMS && cat SHA256SUMS
	@mv bin/.dist bin/dist

start: image ## docker-compose.yml: three nodes behind Caddy with Grafana, Prometheus and Jaeger; profile=load adds traffic, profile=fourth a node; profile=alone is one node
	@packaging/stack.sh start $(profile)

stop: ## stop the containers of make start, and keep their data
	@packaging/stack.sh stop

clear: ## stop the containers of make start, and remove their data
	@packaging/stack.sh clear

cluster-status: ## what a node of the stack knows of itself and of the others, as JSON
	@packaging/stack.sh status

add-samples: ## write random keys through the stack's Caddy; number=100
	@packaging/stack.sh samples '$(or $(number),100)'

acceptance: ## write, read and delete a key through the stack's Caddy, and check each response
	@packaging/stack.sh acceptance

cluster: build caddy ## three nodes and Caddy on this machine, until Ctrl-C; DATA=data-cluster, ARGS='-port 8100' for other ports
	@go build -o bin/devcluster ./internal/tools/devcluster
	@exec bin/devcluster -former data/cluster -first 127.0.0.11 -data $(DATA) $(ARGS)

# $(call go_test,PACKAGES,FLAGS) runs the tests of the packages. Those that bound real time come last, and have the
# machine to themselves. They also run if another test has failed.
define go_test
	@go test -vet=off -timeout 30m $2 -skip '^Test(Timed|System)' -p $$(($$(getconf _NPROCESSORS_ONLN) + 1)) $1; status=$$?; \
	echo 'the timed tests, one at a time:'; \
	go test -vet=off -timeout 30m $2 -run '^TestTimed' -p 1 $(filter $1,$(call having,^func TestTimed)) && exit $$status
endef

check: lint-format mutants-apply ## format, vet and the tests that start no daemon
	@go vet $(TESTED)
	$(call go_test,$(CHECKED))

test: caddy ## all tests that need neither root nor Debian packages, except the heaviest
	@go vet $(TESTED)
	$(call go_test,$(TESTED))

# Debian's promtool, unpacked but not installed, because its package would start a Prometheus.
bin/promtool-debian:
	@mkdir -p bin; tmp=$$(mktemp -d) && trap 'rm -rf "$$tmp"' EXIT && chmod 777 "$$tmp" && cd "$$tmp" && \
		apt-get download -qq $$(apt-cache show promtool >/dev/null 2>&1 && echo promtool || echo prometheus) && \
		dpkg-deb --fsys-tarfile *.deb | tar -x ./usr/bin/promtool && mv usr/bin/promtool '$(CURDIR)/$@'

test-rules: prometheus bin/promtool-debian ## each alert fires when it should, and stays silent in a similar but harmless situation; Debian's Prometheus accepts the shipped files (needs Debian's mirror)
	for promtool in bin/promtool bin/promtool-debian; do \
		$$promtool check config dashboards/prometheus/prometheus.yml && $$promtool check config --syntax-only packaging/deb/prometheus.yml || exit; \
	done
	bin/promtool check rules --lint=all --lint-fatal dashboards/prometheus/rules.yml
	bin/promtool test rules dashboards/prometheus/rules_test.yml
	PROMTOOL='$(CURDIR)/bin/promtool' go test -count=1 -run '^TestPanels' ./internal/tools/dashboards

# A system test belongs to 'make test-disks' if its name has one of these words.
DISKS := ^TestSystem.*(PowerCut|Full|FreeSpace|FailedSync)

test-disks: caddy ## power cuts, full disks and failed syncs; needs root and Debian packages (.ci/run installs them)
	go test -tags system -count=1 -timeout 30m -run '$(DISKS)' ./internal/testing/acceptance

test-system: caddy ## the other tests that need root, and the heaviest; needs the same
	go test -tags system -count=1 -timeout 30m -run '^TestSystem' -skip '$(DISKS)' ./internal/testing/acceptance

test-ways-out: ## each mix of lost disks and damaged etcd files, mended by the commands that status prints; about an hour, PART=2/28 runs every 28th
	go test -tags system -count=1 -timeout 0 -run '^TestWaysOut$$' -v ./internal/testing/acceptance $(if $(PART),-args -part=$(PART))

cross: ## bin/cross/OS-ARCH/estorajed, not optimised, for macOS and 32-bit Linux; PLATFORMS=darwin/arm64 builds only that one
	@for platform in $(PLATFORMS); do \
		echo "building for $$platform"; os=$${platform%/*} arch=$${platform#*/}; \
		CGO_ENABLED=0 GOOS=$$os GOARCH=$$arch go build -buildvcs=false $(CROSS) -ldflags '-s -w' -o bin/cross/$$os-$$arch/ ./cmd/estorajed ./internal/tools/devcluster || exit; \
	done

# Debian's kernel, unpacked but not installed. The virtual machine for the 386 binary boots it.
bin/vmlinuz:
	@mkdir -p bin; tmp=$$(mktemp -d) && trap 'rm -rf "$$tmp"' EXIT && chmod 777 "$$tmp" && cd "$$tmp" && \
		apt-get download -qq $$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends: linux-image/ { print $$2 }') && \
		dpkg-deb --fsys-tarfile *.deb | tar -x --wildcards './boot/vmlinuz*' && mv boot/vmlinuz* '$(CURDIR)/$@'

test-platforms: bin/vmlinuz ## the portable code that a Mac runs, with power cuts; the ARM and 386 binaries, emulated (needs root, qemu-user, qemu-system-x86 and busybox-static)
	@$(MAKE) -s cross PLATFORMS='linux/386 linux/arm'
	@printf '#!/bin/sh\nexec qemu-arm "$${0%%/*}/estorajed" "$$@"\n' | install /dev/stdin bin/cross/linux-arm/emulated
	go build -tags portable -o bin/portable/ ./cmd/estorajed
	go test -tags portable -vet=off $(PORTABLE)
	go test -tags portable -vet=off -run 'Contract|Stray' ./internal/store
	ACCEPTANCE_BINARY='$(CURDIR)/bin/portable/estorajed' go test -tags system -vet=off -count=1 ./internal/testing/acceptance \
		-run '^Test(SystemPowerCutLosesNoAcknowledgedWrite|SystemFullDiskRefusesOnlyWrites|SystemClusterChangesItsCA|NodeSurvivesDamagedEtcdDatabase)$$|^TestSystemFailedSync/^fsync'
	OTHER_BUILDS='$(CURDIR)/bin/portable/estorajed $(CURDIR)/bin/cross/linux-arm/emulated' BUILD_386='$(CURDIR)/bin/cross/linux-386/estorajed' \
		KERNEL='$(CURDIR)/bin/vmlinuz' go test -tags system -vet=off -count=1 -run '^TestPlatform' -v ./internal/testing/acceptance

released: $(addprefix bin/released/,$(RELEASED)) ## bin/released/COMMIT, the daemon of each released version

bin/released/%:
	@git cat-file -e '$*^{commit}' 2>/dev/null || { echo 'this clone lacks the commit of the released version $*: git fetch --unshallow'; exit 1; }
	@echo 'building the released version $*'
	@source=bin/.released-$* && rm -rf $$source && mkdir -p $$source && git archive $* | tar -x -C $$source && \
		number=$$(sed -n 's/^const release = "\(.*\)"$$/\1+/p' $$source/internal/cli/*.go 2>/dev/null || true) && \
		go build -C $$source -pgo=off -buildvcs=false -ldflags "-X main.version=$${number}$*" -o ../released/$* ./cmd/estorajed && \
		rm -rf $$source

# The rolling upgrades take longest, and tolerate no failed request. So they do not share the machine with the other tests.
ROLLING      := ^TestUpgrade(NodeByNode|ThreeNodesBecomeSixAndThree)$$
ROLLING_FROM  = $(shell printf '%s\n' $(RELEASED) | awk -v part='$(or $(PART),1/1)' 'BEGIN { split(part, p, "/") } NR % p[2] == p[1] % p[2]')
upgrade       = RELEASED='$(addprefix $(CURDIR)/bin/released/,$1)' go test -tags system -count=1 -timeout 60m -v ./internal/testing/acceptance

test-upgrade: caddy bin/released/$(LAST) ## the last release and the current code in one cluster, replaced node by node under load, and mixed from the start
	$(call upgrade,$(LAST)) -run '^TestUpgrade' -skip '$(ROLLING)'; status=$$?; \
	$(call upgrade,$(LAST)) -run '^TestUpgradeNodeByNode$$' && exit $$status

test-upgrade-older: caddy released ## the same for the earlier releases, and a cluster of each release that grows and shrinks; PART=1/2 replaces only every second release node by node
	$(call upgrade,$(OLDER)) -run '^Test(Old)?Upgrade' -skip '$(ROLLING)'; status=$$?; \
	$(call upgrade,$(ROLLING_FROM)) -run '$(ROLLING)' -parallel 1 && exit $$status

test-compose: caddy prometheus jaeger ## docker-compose.yml from start to clear, with stand-ins for missing images (needs Docker, docker-compose, busybox-static)
	@# An interrupted test must not leave its stand-ins under the official names, where 'make start' would use them.
	trap 'docker image ls -f label=estorajed.stand-in -f dangling=false --format "{{.Repository}}:{{.Tag}}" | xargs -r docker image rm -f' EXIT; trap 'exit 1' INT TERM; \
	go test -tags system -count=1 -timeout 20m -v ./internal/testing/compose

debian-tree: ## the Debian root file system that make test-package boots; TREE=folder says where to create or reuse it (needs root, debootstrap and Debian's mirror)
	@test -d '$(TREE)' || { \
		{ ! mountpoint -q '$(TREE).part/proc' || umount '$(TREE).part/proc'; } && \
		rm -rf --one-file-system '$(TREE).part' && mkdir -p '$(TREE).part' && \
		debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,python3-apt bookworm '$(TREE).part' && \
		rm -rf '$(TREE).part/var/cache/apt' '$(TREE).part/var/lib/apt/lists' && mv '$(TREE).part' '$(TREE)'; \
	}

# The package of the last release, from its own files.
RELEASED_DEB := bin/deb/v0-test0/.$(LAST)
$(RELEASED_DEB): | bin/released/$(LAST) nfpm
	rm -rf $(@D) bin/.package && mkdir -p bin/.package/bin/deb bin/.package/out bin/deb && git archive $(LAST) | tar -x -C bin/.package
	cp bin/released/$(LAST) bin/.package/bin/deb/estorajed && cp bin/nfpm bin/.package/bin/
	bin/.package/packaging/deb/build.sh $$(go env GOHOSTARCH) v0-test0 out && mv bin/.package/out $(@D) && rm -rf bin/.package && touch $@

test-package: debian-tree caddy prometheus $(RELEASED_DEB) ## the Debian package on three machines, from install to purge, and the manual's first day (needs root, systemd-container, iproute2, curl, lintian, ansible-core and groff-base); TREE as above
	go test -tags system -count=1 -run Roff ./internal/cli
	@for version in v0-test1 v0-test2; do $(MAKE) -s deb ARCH=$$(go env GOHOSTARCH) VERSION=$$version DEBS=bin/deb/$$version || exit; done
	TREE='$(abspath $(TREE))' go test -tags system -count=1 -timeout 30m -v -exec 'unshare --net --mount --pid --fork --kill-child --mount-proc' ./internal/testing/packaging

test-observability: build caddy prometheus jaeger ## dashboards, alerts and traces against a live cluster with faults; takes about five minutes
	go test -tags system -count=1 -timeout 15m ./internal/testing/observability

# Debian has neither Terraform nor OpenTofu. Terraform runs if it is installed. OpenTofu takes minutes to build, so it
# counts as the fifth heavy tool, after the four that Debian has.
TERRAFORM = $(if $(shell command -v terraform),terraform)
OPENTOFU  = $(if $(TOOLS),$(filter tofu,$(TOOLS)),$(if $(filter-out 5/5 1/1,$(PART)),,tofu))
clients   = go test -C internal/testing/clients -tags system -count=1 -timeout 30m -v -args -part='$(PART)' -tools='$(TOOLS)' -also='$(TERRAFORM) $(OPENTOFU)'

test-clients: caddy prometheus $(OPENTOFU) ## the manual's recipes for ccache, Terraform, rclone and others, with the real programs (needs those of make client-packages); PART=2/5 for the cheap ones and every fifth heavy one, TOOLS='nix git' for only these
	@test -n '$(TOOLS)$(TERRAFORM)' || echo 'skipped: Terraform is not installed'
	$(clients)

client-packages: ## print the Debian packages that make test-clients needs; PART and TOOLS as above
	@out=$$($(clients) -packages) || { echo "$$out" >&2; exit 1; }; echo "$$out" | sed -n 's/^packages://p' | xargs -n 1 | sort -u | xargs

test-page: build ## the page in a real browser (needs chromium-headless-shell and curl); SHOTS=folder keeps pictures of each view and state
	go test -tags system -count=1 -timeout 20m ./internal/testing/browser $(if $(SHOTS),-args -shots='$(abspath $(SHOTS))')

screenshot: build ## packaging/page.png, the README's picture, from five real nodes (needs the same, and fonts-inter)
	go test -tags system -count=1 -run '^TestFiveNodes$$' ./internal/testing/browser -args -shots='$(CURDIR)/bin/shots' -graph-seconds=60
	cp bin/shots/five-one-down-light.png packaging/page.png

test-install: ## 'go install' of HEAD from a repository, and basic use of the installed binary (needs curl)
	go test -tags system -count=1 -timeout 15m ./internal/testing/install

race: ## the tests of all packages under the race detector, with invariants checked (needs a C compiler)
	$(call go_test,$(RACED),-race -gcflags='all=-dwarf=false -c=1')

simulate: ## a whole cluster in one process, with random faults from a seed; SEED=42 replays one run, SECONDS=600 runs longer, BASE=7000 begins with that seed
	go test ./internal/testing/simulation -run '^TestSimulation$$' -count=1 -timeout 0 -v -args -seconds=$(SECONDS) $(if $(BASE),-base=$(BASE)) $(if $(SEED),-seed=$(SEED)) $(if $(PROFILE),-profile='$(PROFILE)')

simulate-store: ## the store alone over a simulated disk with crashes; SEED, SECONDS and BASE as above
	go test ./internal/store -run '^Test(Index)?Simulation$$' -count=1 -timeout 0 -v -args -seconds=$(SECONDS) $(if $(BASE),-base=$(BASE)) $(if $(SEED),-seed=$(SEED))

simulate-virtual: ## whole clusters with their real goroutines, in virtual time; SECONDS and BASE as above, SEED runs the faults of one seed again, TEST=Access tests the policy
	go test ./internal/testing/virtual -run '^Test$(or $(TEST),Virtual)$$' -count=1 -timeout 0 -v -args -seconds=$(SECONDS) $(if $(BASE),-base=$(BASE)) $(if $(SEED),-seed=$(SEED))

chaos: caddy ## five real nodes behind Caddy, with injected faults (needs root and Debian packages, see .ci/run); SEED and SECONDS as above, PART=2/3 for every third fault, ARGS=-keep; ARGS=-drills measures the verdict instead
	@go build -o bin/chaos ./internal/tools/chaos
	@exec bin/chaos -seconds=$(SECONDS) $(if $(SEED),-seed=$(SEED)) $(if $(PART),-part=$(PART)) $(ARGS)

mutants: ## deliberate bugs, each of which a simulation, or a script, must catch; PART=3/7 runs every seventh, starting with the third
	go test -tags mutants $(MUTATED) -run '^TestMutants$$' -count=1 -timeout 40m -v $(if $(PART),-args -part=$(PART))

mutants-apply: ## check that each mutant still applies to the code, and run none
	go test -vet=off -tags mutants -run '^TestMutants$$/^$$' $(MUTATED)

stress: caddy ## repeat the new and changed tests beside a process that takes the cores in bursts; ARGS='-seconds 600' repeats longer, ARGS='make test-disks' runs that command instead
	@go build -o bin/stress ./internal/tools/stress
	@base=$$(.ci/turn base) && exec bin/stress -base $$base $(ARGS)

fuzz: ## every fuzz test for FUZZTIME=30s; PART=2/5 runs every fifth, starting with the second, FUZZ=internal/model/key those of a folder
	@tests=$$(grep -ro --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' $(FUZZ) | sort | awk -F '/[^/]*:func ' -v part='$(or $(PART),1/1)' ' \
		BEGIN { split(part, p, "/"); if (p[1] < 1 || p[1] > p[2]) exit 1 } \
		NR % p[2] == p[1] % p[2] { print "./" $$1, $$2 }') || { echo 'PART=$(PART) is invalid: use the form 2/5; nothing was tested'; exit 1; }; \
	echo "$$tests" | while read -r dir name; do \
		echo "$$dir $$name"; \
		go test "$$dir" -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) </dev/null || exit 1; \
	done

bench: caddy ## the figures of internal/tools/bench/README.md, against etcd and file servers, as Markdown; ARGS='-only files' for a part
	go run ./internal/tools/bench $(ARGS)

profile: ## record cmd/estorajed/default.pgo, for profile-guided optimisation, from three nodes under load, with TLS and a token
	go run ./internal/tools/bench -profile cmd/estorajed/default.pgo

lint: lint-format lint-vet lint-idioms lint-static lint-dead lint-modules ## format, vet, modern idioms, staticcheck, dead code, go.mod; make -k lint goes on after a finding

# $(call silent,COMMAND,ADVICE) fails if the command fails or prints anything.
silent = @out=$$($1) && test -z "$$out" || { printf '%s\n' "$$out" '$2'; exit 1; }
ALL_TAGS := -tags system,mutants,profile

lint-format:
	$(call silent,$(TOOL) gofumpt -l cmd internal packaging,to format these files: $(TOOL) gofumpt -w cmd internal packaging)

lint-vet:
	go vet $(ALL_TAGS) ./...
	go vet -tags unobserved ./internal/node
	go vet -tags portable $(PORTABLE) ./internal/store ./internal/cluster ./internal/node/daemon

lint-idioms:
	$(call silent,go fix $(ALL_TAGS) -diff ./...,to use these newer idioms: go fix $(ALL_TAGS) ./...)

lint-static:
	$(TOOL) staticcheck $(ALL_TAGS) ./...

lint-dead:
	$(call silent,$(TOOL) deadcode $(ALL_TAGS) -test ./...,these functions are unreachable)

lint-modules:
	go mod tidy -diff

rewrite: ## regenerate golden files and the tables in the .md pages; review the diff afterwards
	go test $$(grep -rl --include='*_test.go' '"rewrite"' cmd internal | xargs -n 1 dirname | sort -u | sed 's|^|./|') -rewrite

proto: ## the code of the messages between nodes, from internal/cluster/peer/wire/peer.proto (needs protoc)
	@plugins=$$(mktemp -d) && trap 'rm -rf "$$plugins"' EXIT && \
		go build -modfile=.ci/tools.mod -o "$$plugins/" google.golang.org/protobuf/cmd/protoc-gen-go google.golang.org/grpc/cmd/protoc-gen-go-grpc && \
		PATH="$$plugins:$$PATH" protoc --go_out=paths=source_relative:. --go-grpc_out=paths=source_relative:. internal/cluster/peer/wire/peer.proto

reproducible: build ## build a clean clone elsewhere: the same commit must give the same bytes
	@clone=$$(mktemp -d) && trap 'rm -rf "$$clone"' EXIT && \
		git clone -q . "$$clone/elsewhere" && $(MAKE) -s -C "$$clone/elsewhere" build VERSION=$(VERSION) REVISION=$(REVISION) && \
		cmp $(BINARY) "$$clone/elsewhere/$(BINARY)" && echo "the same bytes: $$(sha256sum < $(BINARY))"

vulnerabilities: ## known vulnerabilities in reachable code; VULNDB=folder uses a local copy if the public database cannot be reached
	$(TOOL) govulncheck $(if $(VULNDB),-db file://$(abspath $(VULNDB))) ./...

clean: ## remove what was built; ./data and ./data-cluster stay
	rm -rf bin
