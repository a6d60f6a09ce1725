/** Serves the HTTP API, WebSockets, health checks, metrics and the web console. */

export { HttpServer, type HttpServerOptions, type Readiness } from './server/http-server.ts';
export type { Api } from './server/request-handler.ts';
