# Each target installs its own dependencies into .venv. CONTRIBUTING.md describes the targets.
PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
RUNS := $(VENV)/.ready
READY := $(VENV)/.ready-dev
# Clear this variable: without cached bytecode, every process recompiles every module.
export PYTHONDONTWRITEBYTECODE :=

# part=ci selects the cases that CI runs, and part=2/6 the second of six shards. The default is all.
PART := --part='$(part)'
# Only `make bench` runs the benchmarks.
PYTEST := $(BIN)/pytest -n auto --dist worksteal -p no:benchmark --ignore tests/benchmarks $(PART)
INSTALL := $(BIN)/python -m pip install -qq --no-compile -c .ci/constraints.txt
WITH_TORCH := safetensors transformers peft lightning torchmetrics torch-geometric opacus

.PHONY: demo test lint test-slow test-torch test-combinations test-pairs test-all course mutants
.PHONY: validate reproduce bench gpu reference docs pictures lock headlines release-check clean

demo: $(RUNS)
	$(BIN)/bosphorus run scenarios/quickstart.yaml

# Run the single-threaded checks two at a time, then the fast tier on all cores.
test: $(READY)
	@$(MAKE) --no-print-directory --jobs=2 lint .doctest
	$(PYTEST) -m fast $$(grep '^tests' tests/fast_tier.txt)

lint: .mypy .ruff .imports

# Run every case that `test` and `test-torch` leave out. only=tests/docs selects files or folders.
test-slow: .test-dependencies
	$(PYTEST) -m 'not (fast or torch)' $(or $(only),tests)

# The files that run again on the stand-in GPU, or on another device with device=mps.
ON_DEVICE = $(filter $(addsuffix %,$(or $(only),tests)),$(shell grep '^tests' tests/on_device.txt))
test-torch: .kernel $(VENV)/.ready-torch
	$(PYTEST) -m torch $(or $(only),$$(grep -rlE --include='*.py' 'mark\.torch|loops\.marks' tests))
	$(if $(ON_DEVICE),$(PYTEST) -m torch --device=$(or $(device),standin) $(ON_DEVICE))

# Test every algorithm with every single feature. only='^optimum/scaffold/' selects cells,
# and features=2 adds one cell per pair of features, which takes hours.
test-combinations: .kernel
	$(BIN)/python -m tests.combinations --jobs 0 $(PART) --features $(or $(features),1) '$(only)'

# Test every algorithm with every pair of features, with many features per run.
test-pairs: .kernel
	$(BIN)/python -m tests.combinations --jobs 0 $(PART) --pairs '$(only)'

# Run the course with all of its seeds, and compare the headlines that it quotes.
course: .kernel
	$(BIN)/python -m tests.scenarios.test_course

# Run every case. The course and the bounds checks are not divided, and belong to the first shard.
test-all: export BOSPHORUS_TEST_CLUSTERS ?= 1000
test-all: export BOSPHORUS_TEST_STUDIES ?= 160
test-all: export BOSPHORUS_TEST_DATASETS ?= 125
test-all: test test-torch test-slow test-combinations test-pairs
test-all: $(if $(filter-out 1/%,$(part)),,course .bounds)

# List the bugs in tests/mutants.toml that CI's cases do not detect. only='krum seeds' selects a subset.
mutants: .kernel $(VENV)/.ready-torch
	$(BIN)/python tests/mutants.py $(only)

# Compare simulated GPU clusters, training and collectives with real ones, and TCP with ns-3, Linux and clouds.
validate: $(READY)
	$(BIN)/python -m tests.validation.quickstart
	$(BIN)/python -m tests.validation.gpu_clusters
	$(BIN)/python -m tests.validation.gpu_clusters tests/validation/more_clusters.csv
	$(BIN)/python -m tests.validation.training
	$(BIN)/python -m tests.validation.delayed
	$(BIN)/python -m tests.validation.programs
	$(BIN)/python -m tests.validation.single_gpu
	$(BIN)/python tests/validation/collectives.py
	$(BIN)/python tests/validation/wide_area.py

# Reproduce published experiments on Fashion-MNIST. This takes hours and reuses finished cells.
# only='niid_bench/fedavg' runs one cell.
reproduce: $(VENV)/.ready-peers
	$(BIN)/python -m tests.reproduce $(only)

# only=tcp selects benchmarks by name.
bench: $(VENV)/.ready-peers
	$(BIN)/pytest --benchmark-columns=min,median,rounds -s -k '$(only)' tests/benchmarks

# Run the device tests on CUDA, and time eight experiments beside a plain loop, ByzFL and
# pfl-research. only='ddp_resnet20 fedavg_cnn' selects experiments.
gpu: .kernel $(VENV)/.ready-peers
	$(BIN)/pytest -n 4 -m torch --device=cuda $$(grep '^tests' tests/on_device.txt)
	$(BIN)/python -m tests.benchmarks.gpu $(only)

# Regenerate the manual's reference pages and the JSON Schema for scenario files.
reference: $(RUNS)
	$(BIN)/python docs/_tools/reference.py
	$(BIN)/bosphorus schema > scenarios/scenario.schema.json

# Build the manual as a searchable site that works offline.
docs: reference $(VENV)/.ready-docs
	$(BIN)/mkdocs build
	@echo site/index.html

# Redraw the manual's pictures. Screenshots need Chromium. only='report player' selects pictures.
pictures: $(READY)
	$(BIN)/python docs/_tools/pictures $(only)

# Fail if a headline figure of the README was measured with another version than this one.
headlines: $(READY)
	$(BIN)/python -m tests.docs.headlines

# Run the checks that CONTRIBUTING.md lists before a release, one at a time. This takes hours.
release-check:
	$(MAKE) --jobs=1 --keep-going headlines test-all mutants validate bench
	$(MAKE) pictures
	$(MAKE) docs

# Pin one set of versions that has wheels for Python 3.11 to 3.14. Existing pins are kept unless
# upgrade=1. PyTorch is left out, because its CUDA requirements depend on the build.
lock: $(BIN)/uv
	echo torch > $(VENV)/unlocked.txt
	printf '%s\n' hatchling $(WITH_TORCH) | \
		$(BIN)/uv pip compile --quiet $(if $(upgrade),--upgrade) --excludes $(VENV)/unlocked.txt \
		--universal --fork-strategy fewest \
		--python-version 3.11 --extra dev --extra docs --only-binary :all: --no-annotate \
		--extra tensorboard --extra wandb --extra mlflow \
		--custom-compile-command 'make lock' --output-file .ci/constraints.txt pyproject.toml -
	for version in 3.11 3.12 3.13 3.14; do \
		$(BIN)/uv pip compile --quiet --no-python-downloads --python-version $$version --no-deps \
			--only-binary :all: .ci/constraints.txt > /dev/null || exit; done

clean:
	rm -rf .venv* build dist site .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find . -name runs -prune -o -name __pycache__ -type d -prune -exec rm -rf {} +

# Steps of the targets above.
.PHONY: .links .bounds .ruff .mypy .imports .kernel .doctest .test-dependencies

.test-dependencies: .kernel $(VENV)/.ready-docs $(VENV)/.ready-torch $(VENV)/.ready-trackers

.bounds: $(READY)
	NUMBA_BOUNDSCHECK=1 NUMBA_CACHE_DIR=$(VENV)/boundscheck $(BIN)/pytest -m 'not slow' \
		tests/simulator/cluster/kernel tests/simulator/cluster/engine

.ruff: $(READY)
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

.links:
	@test -d bosphorus/simulator || { echo "This clone has files in place of the links in bosphorus/, so the checks would skip the source."; \
		echo "Run: git config core.symlinks true && rm bosphorus/simulator bosphorus/analysis bosphorus/topologies && git checkout bosphorus"; exit 1; }

.mypy: .links $(READY)
	$(BIN)/mypy

.imports: .links $(READY)
	$(BIN)/lint-imports

# Compile the kernel once, instead of in each test process. This is a no-op if the cache is current.
.kernel: $(READY)
	@$(BIN)/python -c 'from bosphorus.simulator.cluster.engine.compiling import compile_kernel; compile_kernel(rare=True)'

# The trackers' writers and the ResNet import optional libraries, and have no examples.
.doctest: .kernel
	$(BIN)/pytest --doctest-modules --ignore-glob='*/tracking/to_*.py' \
		--ignore bosphorus/simulator/learning/torch_backend/networks/resnet.py bosphorus

# Dependencies. Each file records that one group of packages is installed.
$(RUNS): pyproject.toml .ci/constraints.txt .ci/environment.py
	@$(PYTHON) .ci/environment.py $(VENV)

# Rebuild the environment if the checkout was moved or its interpreter was removed.
ifeq ($(shell grep -sF '$(CURDIR)/$(BIN)/python' $(BIN)/pip && $(BIN)/python -c ''),)
.PHONY: $(RUNS)
endif

$(READY) $(VENV)/.ready-docs: $(VENV)/.ready-%: $(RUNS)
	@$(PYTHON) .ci/environment.py $(VENV) $*
	@touch $@

$(VENV)/.ready-torch: $(READY)
	$(INSTALL) torch==2.13.0 $(WITH_TORCH)
	@touch $@

$(VENV)/.ready-trackers: $(READY)
	$(INSTALL) --editable '.[tensorboard,wandb,mlflow]'
	@touch $@

# --no-deps, because ByzFL and gossipy would pull in torchvision and with it another torch, and
# pfl would downgrade locked packages. Their other imports are already installed.
$(VENV)/.ready-peers: $(VENV)/.ready-torch Makefile
	$(INSTALL) --no-deps byzfl==0.0.11 gossipy-dfl==0.0.1 prv-accountant==0.2.0 dill multiprocess \
		'pfl==0.6.0; python_version < "3.13"'
	$(INSTALL) jax==0.10.2 jaxlib==0.10.2
	@touch $@

$(BIN)/uv: $(READY)
	$(BIN)/python -m pip install -qq uv
