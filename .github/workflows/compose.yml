# Runs the command of deploy/README.md, which is the only check that builds the Dockerfile. The container of check.yml has no Docker.
name: Compose

on:
  push:
    branches: [main]
  pull_request:
    paths: [deploy/**, .dockerignore, .github/workflows/compose.yml]

permissions:
  contents: read

concurrency:
  group: compose-${{ github.ref }}
  cancel-in-progress: true

jobs:
  compose:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The health check of each coordinator sends a query.
      - run: docker compose -f deploy/compose/compose.yaml up --build --detach --wait
      - if: failure() || cancelled()
        run: docker compose -f deploy/compose/compose.yaml logs --tail 200
