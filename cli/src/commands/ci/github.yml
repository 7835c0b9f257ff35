# Deploys each pull request as a preview and @BRANCH@ to staging. Run it manually to promote staging.
name: cluster
on:
  pull_request:
    types: [opened, reopened, synchronize, closed]
  push:
    branches: ["@BRANCH@"]
  workflow_dispatch:
permissions:
  contents: read
env:
  CLUSTER_HOST: "@MANAGERS@"
  CLUSTER_RELEASE_URL: ${{ vars.CLUSTER_RELEASE_URL }}
  PREVIEW: @PREVIEW@-${{ github.event.number }}
jobs:
  preview:
    if: github.event.pull_request.head.repo.full_name == github.repository && github.event.action != 'closed'
    runs-on: ubuntu-latest
    concurrency: cluster-preview-${{ github.event.number }}
    env:
      CLUSTER_TOKEN: ${{ secrets.CLUSTER_PREVIEW_TOKEN }}
    steps:
      - uses: actions/checkout@v4
      - name: Install the client
        run: |
          if ! command -v cluster >/dev/null; then
            curl --fail --silent --show-error --location --output "$RUNNER_TEMP/install.sh" "${CLUSTER_RELEASE_URL:?set this variable}/install.sh"
            sh "$RUNNER_TEMP/install.sh" --prefix "$RUNNER_TEMP" "$CLUSTER_RELEASE_URL"
            echo "$RUNNER_TEMP/bin" >> "$GITHUB_PATH"
          fi
      - name: Deploy the preview
        run: |
          cluster deploy --yes -p @PROJECT@ --preview "$PREVIEW"@DOMAIN@ >> "$GITHUB_STEP_SUMMARY"
  close:
    if: github.event.pull_request.head.repo.full_name == github.repository && github.event.action == 'closed'
    runs-on: ubuntu-latest
    concurrency: cluster-preview-${{ github.event.number }}
    env:
      CLUSTER_TOKEN: ${{ secrets.CLUSTER_PREVIEW_TOKEN }}
    steps:
      - name: Install the client
        run: |
          if ! command -v cluster >/dev/null; then
            curl --fail --silent --show-error --location --output "$RUNNER_TEMP/install.sh" "${CLUSTER_RELEASE_URL:?set this variable}/install.sh"
            sh "$RUNNER_TEMP/install.sh" --prefix "$RUNNER_TEMP" "$CLUSTER_RELEASE_URL"
            echo "$RUNNER_TEMP/bin" >> "$GITHUB_PATH"
          fi
      - name: Remove the preview
        run: |
          cluster down --preview "$PREVIEW"
  staging:
    if: github.event_name == 'push'
    runs-on: ubuntu-latest
    environment: staging
    concurrency: cluster-staging
    env:
      CLUSTER_TOKEN: ${{ secrets.CLUSTER_DEPLOY_TOKEN }}
    steps:
      - uses: actions/checkout@v4
      - name: Install the client
        run: |
          if ! command -v cluster >/dev/null; then
            curl --fail --silent --show-error --location --output "$RUNNER_TEMP/install.sh" "${CLUSTER_RELEASE_URL:?set this variable}/install.sh"
            sh "$RUNNER_TEMP/install.sh" --prefix "$RUNNER_TEMP" "$CLUSTER_RELEASE_URL"
            echo "$RUNNER_TEMP/bin" >> "$GITHUB_PATH"
          fi
      - name: Deploy to staging
        run: |
          cluster deploy --yes -p @PROJECT@-staging
  production:
    if: github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    environment: production
    concurrency: cluster-production
    env:
      CLUSTER_TOKEN: ${{ secrets.CLUSTER_DEPLOY_TOKEN }}
    steps:
      - uses: actions/checkout@v4
      - name: Install the client
        run: |
          if ! command -v cluster >/dev/null; then
            curl --fail --silent --show-error --location --output "$RUNNER_TEMP/install.sh" "${CLUSTER_RELEASE_URL:?set this variable}/install.sh"
            sh "$RUNNER_TEMP/install.sh" --prefix "$RUNNER_TEMP" "$CLUSTER_RELEASE_URL"
            echo "$RUNNER_TEMP/bin" >> "$GITHUB_PATH"
          fi
      - name: Promote staging
        run: |
          cluster deploy --yes -p @PROJECT@ --from @PROJECT@-staging
