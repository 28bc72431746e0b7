# A Traefik with configuration in all its places, and services that rely on it.
services:
  traefik:
    image: swarm-demo/traefik:1
    command:
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.refreshSeconds=1s
      - --providers.file.directory=/dynamic
      - --entrypoints.web.address=:80
      - --entrypoints.secure.address=:443
      - --entrypoints.secure.http.tls=true
      - --entrypoints.secure.http.middlewares=hsts@file
      - --entrypoints.lan.address=:8000
      - --api
      - ${FLAG_1:---log.level=ERROR}
      - ${FLAG_2:---global.checkNewVersion=false}
    ports:
      - {target: 80, published: 80, mode: host}
      - {target: 443, published: 443, mode: host}
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    configs:
      - {source: dynamic, target: /dynamic/sites.yml}
    secrets: [users, site]
    deploy:
      placement: {constraints: [node.role==manager]}
      labels:
        - traefik.enable=true
        - traefik.http.middlewares.up.redirectscheme.scheme=https
        - traefik.http.middlewares.own.basicauth.usersfile=/run/secrets/users
        - traefik.http.routers.dashboard.rule=Host(`dashboard.a.test`)
        - traefik.http.routers.dashboard.service=api@internal
        - traefik.http.routers.dashboard.middlewares=own
        - traefik.http.services.none.loadbalancer.server.port=1

  app:
    image: &probe swarm-demo/probe:1
    command: [serve]
    deploy:
      labels:
        - traefik.enable=true
        - traefik.http.services.app.loadbalancer.server.port=8080
        - traefik.http.routers.bare.rule=Host(`bare.a.test`)
        - traefik.http.routers.part.rule=Host(`bare.a.test`) && PathPrefix(`/health`)
        - traefik.http.routers.part.middlewares=staff@file
        - traefik.http.routers.plain.rule=Host(`split.a.test`)
        - traefik.http.routers.plain.entrypoints=web
        - traefik.http.routers.plain.middlewares=up
        - traefik.http.routers.tls.rule=Host(`split.a.test`)
        - traefik.http.routers.tls.entrypoints=secure
        - traefik.http.routers.tls.middlewares=own
        - traefik.http.routers.lan.rule=Host(`lan.a.test`)
        - traefik.http.routers.lan.entrypoints=lan
        - traefik.http.routers.allow.rule=Host(`allow.a.test`)
        - traefik.http.routers.allow.middlewares=office@file
        - traefik.http.routers.cors.rule=Host(`cors.a.test`)
        - traefik.http.routers.cors.middlewares=cors,pages
        - traefik.http.middlewares.cors.headers.accessControlAllowOriginList=https://b.test
        - traefik.http.middlewares.pages.errors.status=404
        - traefik.http.middlewares.pages.errors.service=app
        - traefik.http.middlewares.pages.errors.query=/bytes?n=7
        - traefik.http.routers.sso.rule=Host(`sso.a.test`)
        - traefik.http.routers.sso.middlewares=sso
        - traefik.http.middlewares.sso.forwardauth.address=http://app:8080/nothing
        - traefik.http.routers.digest.rule=Host(`digest.a.test`)
        - traefik.http.routers.digest.middlewares=digest@file

  private:
    image: *probe
    command: [serve]
    deploy:
      labels:
        - traefik.http.routers.private.rule=Host(`private.a.test`)
        - traefik.http.services.private.loadbalancer.server.port=8080

configs:
  dynamic: {file: dynamic.yml}
secrets:
  users: {file: users}
  site: {file: site.pem}
