import { type Caller, type ErrorCode, unrestricted } from '../../../src/base/index.ts';
import { type Api, HttpServer } from '../../../src/http/index.ts';
import type { Service } from '../../../src/service/index.ts';
import { stubService } from '../fakes/untouchable.ts';

const quiet = { debug: () => undefined, info: () => undefined, warn: () => undefined, error: () => undefined };

/** Starts HTTP servers on a stub service that implements the given operations and rejects all others. */
export class HttpApis {
  readonly answered: (readonly [string, ErrorCode | 'OK'])[] = [];
  readonly defects: unknown[] = [];
  readonly warnings: unknown[] = [];
  private readonly open: HttpServer[] = [];

  /** Resolves with HOST:PORT. */
  async serve(
    useCases: { readonly [Name in keyof Service]?: Partial<Service[Name]> },
    authenticate: Api['authenticate'] = (): Caller => unrestricted('a test'),
    origins: readonly string[] = [],
  ): Promise<string> {
    const server = new HttpServer({
      readiness: () => ({ ready: true, reasons: [] }),
      exposition: async () => ({ contentType: 'text/plain', body: '' }),
      api: {
        service: { ...stubService(), ...useCases } as Service,
        authenticate,
        onAnswered: (call, _, code) => this.answered.push([call, code]),
        onDefect: (error) => this.defects.push(error),
      },
      origins,
      logger: { ...quiet, warn: (_, message) => void this.warnings.push(message) },
    });
    this.open.push(server);
    return `127.0.0.1:${await server.listen('127.0.0.1', 0)}`;
  }

  async close(): Promise<void> {
    await Promise.all(this.open.splice(0).map((server) => server.close()));
    this.answered.length = 0;
    this.defects.length = 0;
    this.warnings.length = 0;
  }
}
