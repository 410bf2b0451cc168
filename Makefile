# Two commands matter: `make demo` shows Posthouse at work, `make test` checks it.
.DEFAULT_GOAL := help
.PHONY: help setup build python deb install uninstall demo test proof bench check sanitize fuzz clean

# BIN names a folder of built programs to package or install instead of the release build.
programs = $(or $(BIN),$(or $(POSTHOUSE_SCRATCH),.build)/release)

help: ## This list
	@awk -F':.*## ' '/^[a-z]+:.*## /{printf "  make %-10s %s\n", $$1, $$2}' $(MAKEFILE_LIST)
setup: ## Install what is missing (Debian 12; root or sudo)
	@ops/dev/setup
build: setup ## Release build of posthoused, posthouse and the tools
	@ops/dev/build
python: setup ## Wheel of the Python package, for any Debian 12: build/wheel/
	@ops/dev/wheel
deb: $(if $(BIN),,build) ## Debian package: build/deb/posthouse_VERSION_ARCH.deb
	@package=$$(ops/package/deb "$(programs)" build/deb) && echo "$$package" \
	  && find build/deb -name 'posthouse_*.deb' ! -path "$$package" -delete
# Under sudo nothing is built: root's files would end up in .build.
install: $(if $(BIN)$(SUDO_USER),,build) ## Install under PREFIX (/usr/local); takes DESTDIR
	@ops/package/install "$(programs)"
uninstall: ## Remove the files of make install; keeps configuration and data
	@ops/package/install --uninstall
demo: ## Three nodes form a cluster; two real agents talk from node to node
	@ops/dev/demo $(if $(KEEP),--keep)
test: ## Everything at reduced counts, 35 to 55 minutes on two cores
	@ops/dev/test
proof: ## The full counts (hours); results in build/proofs/results.md
	@ops/dev/proof $(if $(TRY),--try) $(STEPS)
bench: build ## Speed, as in docs/benchmarks.md
	@ops/dev/bench
check: ## Format, import law, tidiness, docs
	@ops/dev/check
sanitize: ## The suite under the thread and the address sanitizer
	@ops/dev/sanitize thread
	@ops/dev/sanitize address
fuzz: ## Mutated input for every decoder
	@ops/dev/fuzz
clean: ## Remove what was built (keeps .venv)
	rm -rf .build build
