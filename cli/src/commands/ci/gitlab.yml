# Deploys each merge request as a preview and @BRANCH@ to staging. Run the job production to promote staging.
variables:
  CLUSTER_HOST: "@MANAGERS@"
  PREVIEW: @PREVIEW@-$CI_MERGE_REQUEST_IID

.cluster:
  stage: deploy
  image: buildpack-deps:stable-scm
  before_script:
    - |
      if ! command -v cluster >/dev/null; then
        curl --fail --silent --show-error --location --create-dirs --output "$HOME/.local/install.sh" "${CLUSTER_RELEASE_URL:?set this variable}/install.sh"
        sh "$HOME/.local/install.sh" --prefix "$HOME/.local" "$CLUSTER_RELEASE_URL"
        export PATH="$HOME/.local/bin:$PATH"
      fi

preview:
  extends: .cluster
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  resource_group: $PREVIEW
  script:
    - CLUSTER_TOKEN="$CLUSTER_PREVIEW_TOKEN" cluster deploy --yes -p @PROJECT@ --preview "$PREVIEW"@DOMAIN@ > preview-urls
    - echo "PREVIEW_URL=$(head -n 1 preview-urls)" > preview.env
  artifacts:
    reports:
      dotenv: preview.env
  environment:
    name: preview/$CI_MERGE_REQUEST_IID
    url: $PREVIEW_URL
    on_stop: close

close:
  extends: .cluster
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
      when: manual
      allow_failure: true
  resource_group: $PREVIEW
  variables:
    GIT_STRATEGY: none
  script:
    - CLUSTER_TOKEN="$CLUSTER_PREVIEW_TOKEN" cluster down --preview "$PREVIEW"
  environment:
    name: preview/$CI_MERGE_REQUEST_IID
    action: stop

staging:
  extends: .cluster
  rules:
    - if: $CI_COMMIT_BRANCH == "@BRANCH@"
  resource_group: staging
  script:
    - CLUSTER_TOKEN="$CLUSTER_DEPLOY_TOKEN" cluster deploy --yes -p @PROJECT@-staging
  environment: staging

production:
  extends: .cluster
  needs: [staging]
  rules:
    - if: $CI_COMMIT_BRANCH == "@BRANCH@"
      when: manual
      allow_failure: true
  resource_group: production
  script:
    - CLUSTER_TOKEN="$CLUSTER_DEPLOY_TOKEN" cluster deploy --yes -p @PROJECT@ --from @PROJECT@-staging
  environment: production
