import { createPrivateKey, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { invalidArgument, messageOf, parseSecretFile } from '../../base/index.js';
import type { Identity } from '../../rpc/index.js';

/** The certificate presented to clients, from --tls-cert and --tls-key. */
export class OwnCertificate {
  private readonly certificateFile: string;
  private readonly keyFile: string;
  private readonly readFile: (path: string) => string;

  constructor(certificateFile: string, keyFile: string, readFile: (path: string) => string) {
    this.certificateFile = certificateFile;
    this.keyFile = keyFile;
    this.readFile = readFile;
  }

  /** Reads the files. Throws INVALID_ARGUMENT, naming the option and file, if they are unusable. */
  read(): Identity {
    const certificate = this.readWith('--tls-cert', this.certificateFile, (text) => {
      const { validFrom, validTo } = new X509Certificate(text);
      const now = new Date();
      if (new Date(validTo) <= now) throw new Error(`the certificate has expired: it was valid until ${validTo}`);
      if (new Date(validFrom) > now) throw new Error(`the certificate is not valid before ${validFrom}`);
      // This validates the whole chain and the key strength.
      createSecureContext({ cert: text });
    });
    const key = this.readWith('--tls-key', this.keyFile, (text) => {
      if (!new X509Certificate(certificate).checkPrivateKey(createPrivateKey(text)))
        throw new Error(`the key does not match the certificate in ${this.certificateFile}`);
    });
    return { certificate, key };
  }

  private readWith(option: string, path: string, check: (text: string) => void): string {
    try {
      return parseSecretFile(path, this.readFile, (text) => {
        check(text);
        return text;
      });
    } catch (cause) {
      throw invalidArgument(`${option}: ${messageOf(cause)}`, { cause });
    }
  }
}
