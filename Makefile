# What one does here, by name. Each target is a command that one could type as well; nothing is hidden.

VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
COMMIT  ?= $(shell git rev-parse HEAD 2>/dev/null)
STAMP   := -X github.com/sidelock/sidelock/internal/version.stampedVersion=$(VERSION) -X github.com/sidelock/sidelock/internal/version.stampedCommit=$(COMMIT)

.PHONY: build help test check lint bench release clean

# Without CGO_ENABLED=0, the program needs the C library of this machine, and does not start on older systems or on Alpine.
build: ## ./sidelock, which runs on every Linux
	CGO_ENABLED=0 go build -trimpath -tags=nomsgpack -ldflags '$(STAMP)' .

help: ## this list
	@sed -n 's/^\([a-z]*\):.*## /\1	/p' $(MAKEFILE_LIST) | expand -t 10

test: ## all that a change has to pass, in minutes
	go test ./...

check: ## what CI runs
	bash .ci/run

lint: ## what a reader would say first
	@test -z "$$(gofmt -l . | tee /dev/stderr)"
	go vet ./...
	go tool -modfile=tools/mod/go.mod staticcheck ./...

bench: ## a group of three on this machine, under load; see bench/RESULTS.md
	go run ./bench

release: ## dist/: archives, images, SBOM and checksums; then tries them
	VERSION=$(VERSION) COMMIT=$(COMMIT) bash tools/release.sh
	bash tools/try.sh
	@ls -sh1 dist

clean: ## no more ./sidelock and dist/
	rm -rf dist sidelock
