name: Deploy a stack to swarmctl
description: Deploys Compose files to a swarmctl cluster, over ssh or TLS, and waits until everything runs
author: swarmctl
branding: {icon: upload-cloud, color: blue}
inputs:
  stack: {description: "The stack's name", required: true}
  files: {description: "Compose files, separated by spaces or lines [default: those of the directory]"}
  host: {description: "ssh://USER@MANAGER[:PORT] or tcp://MANAGER:PORT of each manager, with commas", required: true}
  ssh-key: {description: "ssh: the private key"}
  ssh-known-hosts: {description: "ssh: the managers' lines of known_hosts"}
  tls-ca: {description: "tcp: the certificate that signed that of the manager's API"}
  token: {description: "tcp: a token of the API"}
  id-token: {description: "tcp: `github` to log in with this job's identity token"}
  tls-cert: {description: "tcp: a client certificate"}
  tls-key: {description: "tcp: its key"}
  plan: {description: "true: only print what would change", default: "false"}
  rollback: {description: "true: when the stack does not run, deploy what was there before", default: "false"}
  prune: {description: "true: remove services that the files do not have any more; all: also unused networks, secrets and configs", default: "false"}
  registry-auth: {description: "true: send the logins of `docker login` along", default: "false"}
  timeout: {description: "How long to wait until everything runs; by default 5m without progress", default: ""}
  flags: {description: "More flags of `swarmctl deploy`, such as `--profile web`"}
outputs:
  changed:
    description: true when something changed or, with `plan`, would change
    value: ${{ steps.deploy.outputs.changed }}
runs:
  using: composite
  steps:
    - id: deploy
      shell: bash
      # By the environment: an input in the text of a script could be more than a value.
      env:
        DEPLOY_STACK: ${{ inputs.stack }}
        DEPLOY_FILES: ${{ inputs.files }}
        DEPLOY_HOST: ${{ inputs.host }}
        DEPLOY_SSH_KEY: ${{ inputs.ssh-key }}
        DEPLOY_SSH_KNOWN_HOSTS: ${{ inputs.ssh-known-hosts }}
        DEPLOY_TLS_CA: ${{ inputs.tls-ca }}
        DEPLOY_TOKEN: ${{ inputs.token }}
        DEPLOY_ID_TOKEN: ${{ inputs.id-token }}
        DEPLOY_TLS_CERT: ${{ inputs.tls-cert }}
        DEPLOY_TLS_KEY: ${{ inputs.tls-key }}
        DEPLOY_PLAN: ${{ inputs.plan }}
        DEPLOY_ROLLBACK: ${{ inputs.rollback }}
        DEPLOY_PRUNE: ${{ inputs.prune }}
        DEPLOY_REGISTRY_AUTH: ${{ inputs.registry-auth }}
        DEPLOY_TIMEOUT: ${{ inputs.timeout }}
        DEPLOY_FLAGS: ${{ inputs.flags }}
      run: '"$GITHUB_ACTION_PATH/packaging/pipeline/deploy.sh"'
