export { HttpServer, type HttpServerOptions, type Readiness } from './server/http-server.js';
export type { Api } from './server/request-handler.js';
