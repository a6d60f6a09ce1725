// The build points this file at the client bundle, so that applications see only one FlotillaClient class.
export { type ClientOptions, FlotillaClient } from '../../client/index.ts';
