services:
  blog:
    extends: {file: ../common.yml, service: base}
