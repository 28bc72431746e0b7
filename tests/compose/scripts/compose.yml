services:
  app:
    image: "busybox:test"
    init: true
    restart: always
    entrypoint: [/entrypoint.sh]
    configs: [{source: entrypoint, target: /entrypoint.sh, mode: 0755}, inline, sourced]
    secrets: [hook]
configs:
  entrypoint:
    content: |
      #!/bin/sh
      echo began >/began
      exec sleep 900
  inline: {content: "#!/bin/sh\n"}
  sourced: {file: ./sourced.sh}
secrets:
  hook: {file: ./hook.sh}
