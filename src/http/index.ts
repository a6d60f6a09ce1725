export { HttpServer, type HttpServerOptions, type Readiness } from './http-server.js';
export type { Api } from './request-handler.js';
