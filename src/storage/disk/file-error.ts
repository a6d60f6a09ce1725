import { type ErrorCode, FlotillaError, messageOf } from '../../base/index.ts';

/** An error about the content of one file. */
export class FileError extends FlotillaError {
  readonly #path: string;
  readonly #problem: string;

  /** `problem` continues a sentence that starts with the path, such as "is missing". */
  constructor(code: ErrorCode, path: string, problem: string, options?: { readonly cause: unknown }) {
    super(code, `${path} ${problem}`, options);
    this.#path = path;
    this.#problem = problem;
  }

  /** Describes any error for a report that already names the file at `path`. */
  static problemOf(error: unknown, path: string): string {
    return error instanceof FileError && error.#path === path ? error.#problem : messageOf(error);
  }
}
