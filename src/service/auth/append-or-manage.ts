import { FlotillaError } from '../../base/index.ts';
import { isPermitted } from '../context/authorize.ts';
import type { Call } from '../context/dispatcher.ts';

/** Combines two forms of a call, so that either permission is enough. Both report a hidden target as NOT_FOUND. */
export function appendOrManage<Request extends { readonly stream: string }, Response>(
  asProducer: Call<Request, Response>,
  asManager: Call<Request, Response>,
): Call<Request, Response> {
  return async (caller, request, signal) => {
    if (!isPermitted(caller, 'manage', request.stream)) return await asProducer(caller, request, signal);
    return await asManager(caller, request, signal).catch((error: unknown) => {
      // The two permissions may cover different namespaces.
      const isHidden = error instanceof FlotillaError && error.code === 'NOT_FOUND' && error.reason === undefined;
      if (!isHidden || !isPermitted(caller, 'append', request.stream)) throw error;
      return asProducer(caller, request, signal);
    });
  };
}
