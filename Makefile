# The commands of the project. Each says in one line when it cannot run here.

SHELL := /bin/bash
CARGO ?= cargo
TRIPLE := x86_64-unknown-linux-gnu
PROGRAMS := $(addprefix -p ,orchestrator agent container-init swarmctl sample-services) \
  $(addprefix --bin ,orchestrator agent container-gate container-init swarmctl sample-services)

.PHONY: help
help: ## this list
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 22

.PHONY: deps
deps:
	@scripts/install-deps.sh

.PHONY: web
web: ## the web pages (needs Node; without it the programs have none)
	@scripts/web.sh build

.PHONY: test-web
test-web: ## the web pages' tests, in a headless Chromium
	@scripts/web.sh test

.PHONY: pictures
pictures: ## retakes the screenshots in docs/pictures, of a simulated cluster
	@scripts/web.sh pictures

.PHONY: docs
docs: ## the manual as a site with search, in target/docs/site
	@scripts/docs.sh

.PHONY: build
build: web ## the programs, optimised, under target/
	$(CARGO) build --release $(PROGRAMS)

.PHONY: demo
demo: deps web ## a local three-host cluster with the demo stack (as root)
	$(CARGO) build --profile demo $(PROGRAMS)
	@scripts/demo.sh up

.PHONY: shop-programs
shop-programs:
	@scripts/install-deps.sh shop
	$(if $(BINS),,scripts/web.sh build && $(CARGO) build --profile demo $(PROGRAMS))

.PHONY: demo-full
demo-full: shop-programs ## three hosts with the whole shop: saga, login, traces, alerts (as root; BINS=DIR: a built platform)
	@scripts/demo-full.sh up

.PHONY: demo-chaos
demo-chaos: ## orders under faults in the running shop, then an audit (SEED=1 DURATION=300; PLANT=1 must fail)
	@SEED=$(SEED) scripts/demo-chaos.sh

.PHONY: demo-down
demo-down: ## removes the hosts of either demo
	@scripts/demo-full.sh down
	@scripts/demo.sh down

check test: export RUSTC_WRAPPER ?= $(CURDIR)/scripts/rustc-wrapper.sh

# Optimising these pays only for the simulator's thousands of seeds.
UNOPTIMISED := $(patsubst %,--config profile.dev.package.%.opt-level=0,orchestrator-core agent-core simulator)

.PHONY: check
check: ## format, lints and the tests of the cores; needs no root
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --quiet -- -D warnings
	$(CARGO) test --tests --quiet $(UNOPTIMISED) $(addprefix -p ,model compose templates orchestrator-core agent-core simulator)

.PHONY: test
test: ## what CI runs, with short forms of the long suites (as root; EXERCISES=all: every test on real hosts, the demo on every engine, and more seeds)
	@scripts/install-deps.sh
	@scripts/test.sh

.PHONY: release-check
release-check: ## every suite that has not yet passed at this commit, then one table (as root; hours; SUITES=test,fuzz)
	@scripts/release-check.sh

.PHONY: advisories
advisories: ## the dependencies against RustSec's advisories (needs github.com)
	@scripts/cargo-deny.sh advisories

.PHONY: fuzz
fuzz: ## each fuzz target for some seconds (DURATION=300)
	@scripts/fuzz.sh all $(or $(DURATION),300)

.PHONY: test-planted
test-planted: ## the simulators must find every planted bug that tests/planted/found.md does not list as missed
	@tests/planted/run.sh --compare

.PHONY: schemathesis
schemathesis: ## schemathesis against the API over a cluster in memory (from PyPI; some minutes)
	@scripts/schemathesis.sh

.PHONY: docker-py
docker-py: ## docker-py's own tests about swarms, beside a stock engine (as root; tests from PyPI; some minutes)
	@$(CARGO) build --bins -p orchestrator -p agent -p container-init -p swarmctl
	@scripts/docker-py.sh

.PHONY: test-deb
test-deb: ## the Debian package on three clean roots: install, cluster, upgrade, purge (as root)
	@scripts/install-deps.sh tests
	@$(CARGO) build --bins -p orchestrator -p agent -p container-init -p swarmctl -p sample-services
	@scripts/test-deb.sh

.PHONY: test-postgres-ha
test-postgres-ha: ## an app on specs/postgres-ha.yml, whose hosts die and are replaced in turn (as root)
	@$(MAKE) --no-print-directory test-servers CASES=postgres

.PHONY: test-balancer
test-balancer: ## the HAProxy file of the manual, while a node is drained and switched off (as root)
	@$(MAKE) --no-print-directory test-servers CASES=balancer

.PHONY: test-servers
test-servers: ## getting started, `cluster up` and `cluster upgrade` on blank Debian hosts (as root; CASES=guide,upgrade DIST=dist VM=1)
	@scripts/install-deps.sh tests
	$(if $(BINS)$(DIST),,$(CARGO) build --workspace --bins)
	@scripts/test-servers.sh

.PHONY: test-upgrade
test-upgrade: ## a cluster of each release, upgraded host by host under load (as root; builds the releases)
	@$(CARGO) build --bins -p orchestrator -p agent -p container-init -p swarmctl -p sample-services
	@scripts/test-upgrade.sh

.PHONY: test-released
test-released: ## the repository, backups and disks of release 0.2.0, restored with this build (as root; BINS=DIR)
	@scripts/install-deps.sh tests
	@BINS='$(BINS)' scripts/test-released.sh

FAULTS ?= 200
SEED ?= 1
.PHONY: test-databases
test-databases: ## PostgreSQL, Redis and etcd under seeded faults (as root; FAULTS=200 SEED=1)
	@scripts/install-deps.sh tests
	@$(CARGO) build --workspace --bins --test torture
	@SWARMCTL_FAULTS=$(FAULTS) SWARMCTL_SEED=$(SEED) $(CARGO) test --workspace --test torture -- --nocapture databases_survive

.PHONY: torture
torture: ## seeded commands and faults on real hosts, with a judge (as root; SEEDS=1-4 STEPS=40 JOBS=2 BINS=DIR REPLAY=FILE)
	@scripts/torture.sh

CASES ?= all
.PHONY: test-deploys
test-deploys: ## good and bad deploys of specs/notes under load (as root; CASES=all, or such as crash,env)
	@scripts/install-deps.sh tests
	@$(CARGO) build --workspace --bins --test deploys
	@SWARMCTL_DEPLOYS=$(CASES) $(CARGO) test --workspace --test deploys -- --nocapture on_real_hosts

.PHONY: test-handover
test-handover: ## a drain with data and a recovery, begun by curl, while leaders lose power (as root)
	@scripts/install-deps.sh tests
	@$(CARGO) build --workspace --bins --test handover
	@$(CARGO) test --workspace --test handover -- --nocapture on_real_hosts

.PHONY: test-slow-links
test-slow-links: ## a cluster keeps its leader and tasks over slow and lossy links (as root; BINS=DIR)
	@scripts/install-deps.sh tests
	@scripts/test-slow-links.sh

.PHONY: test-backups
test-backups: ## every backup recipe, with its database under writes (as root, with micromamba; ONLY=mysql BINS=DIR)
	@ONLY='$(ONLY)' BINS='$(BINS)' scripts/test-backups.sh

.PHONY: test-programs
test-programs: ## moves, backups and DNS challenges with the newest restic, rsync and lego of Debian (as root)
	@scripts/test-programs.sh

.PHONY: test-shop
test-shop: shop-programs ## the whole shop on lab hosts (as root; CASES=browser,alerts,delivery,chaos,planted BINS=DIR)
	@scripts/test-shop.sh

.PHONY: test-takeover
test-takeover: ## a real Swarm is taken over, given back and taken over again (as root; ONLY=swarm SHORT=1 SEEDS=1-20 KEEP=1 BINS=DIR)
	@ONLY='$(ONLY)' KEEP='$(KEEP)' BINS='$(BINS)' scripts/test-takeover.sh

.PHONY: test-compose
test-compose: ## small projects under the real docker compose and on a cluster, with the same probes (as root; CASES=ports BINS=DIR)
	@CASES='$(filter-out all,$(CASES))' BINS='$(BINS)' scripts/test-compose.sh

.PHONY: test-traefik
test-traefik: ## the move from a real Traefik, with the same requests before and after (as root)
	@scripts/install-deps.sh tests
	@$(CARGO) build --workspace --bins --test traefik
	@$(CARGO) test --workspace --test traefik -- --test-threads=1 --nocapture

.PHONY: test-tools
test-tools: ## Traefik and the calls of Swarm's other tools, against swarmctl and stock Swarm (as root)
	@scripts/install-deps.sh tests
	@$(CARGO) build --workspace --bins
	@tests/tools/run.sh

.PHONY: test-vm
test-vm: ## the package under systemd on Debian's own kernel, in QEMU (as root); CASES=ufw,clone BINS=DIR KEEP=1
	@CASES='$(CASES)' BINS='$(BINS)' KEEP='$(KEEP)' scripts/test-vm.sh

.PHONY: images-microservices
images-microservices: ## the images of specs/microservices.yml, PostgreSQL and MariaDB among them, from Debian's packages
	@scripts/images-microservices.sh

HOURS ?= 8
.PHONY: soak
soak: ## simulated clusters for hours, on every core (HOURS=8)
	$(CARGO) build --release -p simulator --bin sim
	target/$(TRIPLE)/release/sim --hours $(HOURS) --from $$(date +%s) --seeds 500 --jobs $$(nproc) --minutes 5

.PHONY: bench bench-quick
bench: ## swarmctl beside its last release, Swarm mode, Nomad, etcd and proxies, then alone (as root; hours)
	@scripts/bench.sh
bench-quick: ## one short round beside the peers, without losing hosts (as root)
	@scripts/bench.sh --quick

.PHONY: dist
dist: deps web ## static programs, Debian package, images and the rest under dist/ (TARGET=aarch64-unknown-linux-gnu: for ARM64)
	@scripts/dist.sh $(if $(TARGET),--target $(TARGET))

.PHONY: package
package: web ## the same without the sample programs and images: all that `cluster up` needs
	@NO_IMAGES=1 scripts/dist.sh $(if $(TARGET),--target $(TARGET))
