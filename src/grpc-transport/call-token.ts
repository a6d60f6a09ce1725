import { CallCredentials } from '@grpc/grpc-js';
import { type FlotillaError, toFlotillaError } from '../base/index.ts';
import { metadataOf } from './status.ts';
import type { IssuedToken, TokenSource } from './token-source.ts';

/** Authenticates one gRPC call with a token from a {@link TokenSource}. */
export class CallToken {
  /** Delays the call until a token is available. */
  readonly credentials: CallCredentials;
  private readonly source: TokenSource;
  private token: IssuedToken | undefined;
  private failure: FlotillaError | undefined;
  private stopListening: (() => void) | undefined;

  constructor(source: TokenSource) {
    this.source = source;
    this.credentials = CallCredentials.createFromMetadataGenerator((_, done) => {
      source.get().then(
        (token) => {
          this.token = token;
          done(null, metadataOf({ authorization: token.authorization }));
        },
        (error: unknown) => {
          this.failure = toFlotillaError(error);
          done(this.failure);
        },
      );
    });
  }

  /** For streaming calls. `renew` receives the `authorization` value that a new token replaces. */
  keepRenewed(renew: (previous: string) => Promise<void>): void {
    this.stopListening = this.source.listen((next) => {
      if (this.token === undefined || this.token.authorization === next.authorization) return;
      renew(this.token.authorization).then(
        () => {
          // Use a copy, so that `next` stays cached even if the node did not renew this call and later rejects it.
          this.token = { ...next, wasAccepted: true };
        },
        // Ignore the failure. The call ends when its token expires, and the client then reconnects.
        () => undefined,
      );
    });
  }

  accepted(): void {
    if (this.token !== undefined) this.source.accepted(this.token);
  }

  /** Returns the error to report for the call. A wrong password is also UNAUTHENTICATED, but has no reason. */
  explain(error: FlotillaError): FlotillaError {
    if (this.token !== undefined && error.reason === 'INVALID_TOKEN')
      this.failure ??= this.source.rejected(this.token, error);
    return this.failure ?? error;
  }

  close(): void {
    this.stopListening?.();
  }
}
