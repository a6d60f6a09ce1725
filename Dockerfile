# The Flotilla container image.
#
#   docker build -t flotilla .
#   docker run -p 127.0.0.1:3000:3000 -v flotilla:/data flotilla --host 0.0.0.0 --advertise localhost:3000 --insecure

FROM node:26-bookworm-slim AS build
WORKDIR /build
COPY package.json package-lock.json .npmrc ./
RUN npm ci --include=dev --ignore-scripts
COPY tsconfig.json tsconfig.build.json ./
COPY scripts scripts
COPY src src
COPY cli cli
COPY web web
RUN node scripts/setup.ts

FROM node:26-bookworm-slim AS packages
WORKDIR /build
COPY package.json package-lock.json .npmrc ./
RUN npm ci --omit=dev --ignore-scripts

FROM node:26-bookworm-slim
# jemalloc returns freed memory to the operating system. See docs/operations/deployment.md, "Memory".
RUN apt-get update \
    && apt-get install --yes --no-install-recommends libjemalloc2 tini \
    && rm -rf /var/lib/apt/lists/* \
    && ln -s /usr/lib/*-linux-gnu/libjemalloc.so.2 /usr/local/lib/libjemalloc.so
ENV NODE_ENV=production \
    FLOTILLA_SERVER_DATA_DIR=/data \
    LD_PRELOAD=/usr/local/lib/libjemalloc.so \
    MALLOC_CONF=background_thread:true,narenas:2,dirty_decay_ms:1000,muzzy_decay_ms:0
WORKDIR /opt/flotilla
COPY --from=packages /build/node_modules node_modules
COPY --from=build /build/dist dist
COPY package.json LICENSE ./
COPY cli/check-node.cjs cli/flotilla.cjs cli/
COPY proto proto
# Errors and log lines name pages of the manual.
COPY docs docs
# A new volume inherits the owner of its mount point.
RUN ln -s "/opt/flotilla/$(node -p 'require("./package.json").bin.flotilla')" /usr/local/bin/flotilla \
    && mkdir -m 0700 /data /backup \
    && chown 1000:1000 /data /backup
# The base image's user `node`. Kubernetes can enforce `runAsNonRoot` only if the user is numeric.
USER 1000:1000
VOLUME /data
EXPOSE 3000 4000
STOPSIGNAL SIGTERM
# Checks liveness, not readiness, so that a node is not restarted while it waits for its peers.
# It cannot see the node's flags, so it tries HTTPS, HTTP, and then the PORT that --behind-proxy uses.
# It sends no secret, so any certificate will do.
HEALTHCHECK --interval=10s --timeout=3s --start-period=15s \
    CMD ["node", "-e", "const { env, exit } = process; const port = env.FLOTILLA_SERVER_HTTP_PORT || Number(env.FLOTILLA_SERVER_PORT || 3000) + 1000; const probe = (scheme, port, failed) => require(scheme).get({ host: '127.0.0.1', port, path: '/livez', rejectUnauthorized: false }, ({ statusCode }) => exit(statusCode === 200 ? 0 : 1)).on('error', failed); probe('https', port, () => probe('http', port, () => env.PORT ? probe('http', env.PORT, () => exit(1)) : exit(1)));"]
# PID 1 ignores signals for which it has no handler, so the node runs under an init process.
ENTRYPOINT ["tini", "--", "flotilla"]
