// The build replaces this file with the client bundle, so that applications see only one FlotillaClient class.
export { type ClientOptions, FlotillaClient } from '../../client/index.ts';
