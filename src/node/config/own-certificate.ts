import { createPrivateKey, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { invalidArgument, messageOf, parseSecretFile } from '../../base/index.ts';
import type { Identity } from '../../grpc-transport/index.ts';

/** Whether an option's value is PEM text, and not the path of a file. */
export function isPem(value: unknown): boolean {
  return typeof value === 'string' && value.trimStart().startsWith('-----BEGIN ');
}

/** Returns why clients reject a certificate at this time, if they do. */
export function validityProblem(certificate: string): string | undefined {
  const { validFrom, validTo } = new X509Certificate(certificate);
  if (Date.parse(validTo) <= Date.now()) return `the certificate has expired: it was valid until ${validTo}`;
  return Date.parse(validFrom) > Date.now() ? `the certificate is not valid before ${validFrom}` : undefined;
}

/** The certificate presented to clients, from --tls-cert and --tls-key. Each is a path or PEM text. */
export class OwnCertificate {
  /** Private fields, so that printing the configuration does not reveal the key. */
  readonly #certificate: string;
  readonly #key: string;
  private readonly readFile: (path: string) => string;

  constructor(certificate: string, key: string, readFile: (path: string) => string) {
    this.#certificate = certificate;
    this.#key = key;
    this.readFile = readFile;
  }

  /** Reads the files. Throws INVALID_ARGUMENT, naming the option and file, if they are unusable. */
  read(): Identity {
    const identity = this.readIgnoringDates();
    const problem = validityProblem(identity.certificate);
    if (problem !== undefined) throw invalidArgument(`--tls-cert: ${this.source}: ${problem}`);
    return identity;
  }

  /** For a start, which must succeed with an expired certificate, because the peers do not use it. */
  readIgnoringDates(): Identity {
    const certificate = this.readWith('--tls-cert', this.#certificate, (text) => {
      // A context validates the whole chain and the key strength, but accepts an empty file.
      new X509Certificate(text);
      createSecureContext({ cert: text });
    });
    const key = this.readWith('--tls-key', this.#key, (text) => {
      if (!new X509Certificate(certificate).checkPrivateKey(createPrivateKey(text)))
        throw new Error(`the key does not match the certificate in ${this.source}`);
    });
    return { certificate, key };
  }

  private get source(): string {
    return isPem(this.#certificate) ? 'the PEM text' : this.#certificate;
  }

  private readWith(option: string, value: string, check: (text: string) => void): string {
    const checked = (text: string): string => {
      check(text);
      return text;
    };
    try {
      // Some platforms allow no line breaks in a variable.
      return isPem(value) ? checked(value.replaceAll('\\n', '\n')) : parseSecretFile(value, this.readFile, checked);
    } catch (cause) {
      throw invalidArgument(`${option}: ${messageOf(cause)}`, { cause });
    }
  }
}
