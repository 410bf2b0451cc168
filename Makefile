# Two commands matter: `make demo` shows Posthouse at work, `make test` checks it.
.DEFAULT_GOAL := help
.PHONY: help setup build python module node deb release install uninstall demo docs quick test test-all proof verdict soak bench check sanitize fuzz clean

# BIN names a folder of built programs to package or install instead of the release build.
programs = $(or $(BIN),$(or $(POSTHOUSE_SCRATCH),.build)$(if $(POSTHOUSE_UNOPTIMISED),/unoptimised)/release)

# $(call rows,TIER) runs the checks up to a tier. The runner requires Python, and installs the rest itself.
rows = ops/dev/setup --quiet --no-python demo && ops/dev/test --tier $(1) $(if $(SHARD),--shard '$(SHARD)') $(if $(AGAIN),--again) \
  $(if $(OPTIMISED),--optimised)

help: ## This list
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  make %-10s %s\n", $$1, $$2}' $(MAKEFILE_LIST)
setup: ## Install what TIER (everything) needs; other targets install their own (Debian or Ubuntu; root or sudo)
	@ops/dev/setup $(TIER)
build: ## Release build of posthoused, posthouse and agentanycastd
	@ops/dev/setup build
	@ops/dev/build
python: ## Wheel of the Python package for manylinux: build/wheel/; takes SYSTEM_TLS=1
	@ops/dev/setup wheel
	@ops/dev/wheel $(if $(SYSTEM_TLS),--system-tls)
module: ## WebAssembly module, and the wheel for any platform: build/portable-wheel/
	@ops/dev/setup wheel module
	@ops/dev/wheel --portable
node: ## Tarball of the Node.js package, with the C header: build/node/; takes SYSTEM_TLS=1
	@ops/dev/setup node module
	@ops/dev/node $(if $(SYSTEM_TLS),--system-tls)
deb: $(if $(BIN),,build) ## Debian package: build/deb/posthouse_VERSION_ARCH.deb; takes SYSTEM_TLS=1
	@$(if $(BIN),,ops/dev/setup --quiet deb)
	@package=$$(ops/package/deb "$(programs)" build/deb) && echo "$$package" \
	  && find build/deb -name 'posthouse_*.deb' ! -path "$$package" -delete
release: ## Tarball, wheels, packages, images, chart and checksums: build/release/
	@ops/dev/setup release
	@$(if $(BIN),,ops/dev/build && ops/dev/build posthouse_agent)
	@ops/package/release "$(programs)" build/release
# Under sudo nothing is built: root's files would end up in .build.
install: $(if $(BIN)$(SUDO_USER),,build) ## Install under PREFIX (/usr/local); takes DESTDIR and SYSTEM_TLS=1
	@$(if $(BIN),,ops/dev/setup --quiet install)
	@ops/package/install "$(programs)"
uninstall: ## Remove the files of make install; keeps configuration and data
	@ops/package/install --uninstall
demo: ## A skill spreads over three nodes and to a peer; a job and a channel survive a node's death
	@ops/dev/demo $(if $(KEEP),--keep)
docs: ## The manual as a site with search: build/docs/; SERVE=1 serves it
	@ops/dev/setup docs
	@ops/dev/docs --check
	@ops/dev/docs $(if $(SERVE),--serve)
quick: ## Lint of changed files, and the tests nearest to them, unoptimised; takes BASE=commit
	@ops/dev/quick $(if $(BASE),--base '$(BASE)')
test: ## Linters, suites, released data and a failover, unoptimised; takes SHARD=area, AGAIN=1 and OPTIMISED=1
	@$(call rows,test)
test-all: ## Every test of behaviour (hours); resumes, and takes SHARD and AGAIN
	@$(call rows,all)
proof: ## Also sanitizers, other platforms, packages, the soak and full counts; takes SHARD and AGAIN
	@$(call rows,proof)
verdict: ## The result of every check for these sources
	@ops/dev/test --verdict
soak: $(if $(RELEASE),,release) ## An hour in three regions with faults, as root; takes RELEASE=folder and MINUTES
	@ops/dev/setup ci
	@.venv/bin/python Tests/System/soak --release "$(or $(RELEASE),build/release)" --minutes "$(or $(MINUTES),60)"
bench: ## Speed, as in docs/benchmarks.md
	@ops/dev/setup everything
	@ops/dev/bench
check: SHARD = lint
check: ## The linters of make test
	@$(call rows,test)
sanitize: SHARD = sanitizers
sanitize: ## The suites, and three nodes under calls, with the thread and the address sanitizer
	@$(call rows,proof)
fuzz: ## Mutated input for every decoder
	@ops/dev/setup build
	@ops/dev/fuzz
clean: ## Remove what was built (keeps .venv)
	rm -rf .build build
