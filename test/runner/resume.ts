/**
 * The record of the files that have passed in a run with `--resume`, from which the same command continues after a
 * crash. Each combination of commit, selection, Node.js version and variables has a separate record.
 */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { appendFileSync, existsSync, lstatSync, mkdirSync, readFileSync, rmSync } from 'node:fs';

const FOLDER = '.setup/passed';
/** These often differ after a crash, and do not change what a file tests. */
const IGNORED_VARIABLES = ['PATH', 'TEST_JOBS'];

export class PassRecord {
  commit = git('rev-parse', 'HEAD').trim();
  /** The results of the files that passed in earlier runs. */
  earlier = [];
  #path;
  #checkout = describeCheckout();
  #hasChanged = false;

  /** Returns undefined if the checkout differs from its commit. */
  static open(files) {
    const record = new PassRecord(files);
    return listChanges() === '' ? record : undefined;
  }

  constructor(files) {
    this.#path = `${FOLDER}/${hash('sha256', JSON.stringify([this.commit, files, process.version, readVariables()]))}`;
    if (!existsSync(this.#path)) return;
    const results = readFileSync(this.#path, 'utf8').split('\n').flatMap(parseLine);
    this.earlier = files.flatMap((file) => results.find((result) => result.file === file) ?? []);
  }

  /** Stays true once a change was seen, because a build of the changed sources can outlast it. */
  hasCheckoutChanged() {
    this.#hasChanged ||= describeCheckout() !== this.#checkout;
    return this.#hasChanged;
  }

  /**
   * Takes the results of a process in which nothing failed, after its exit. A file with a skipped test is left out,
   * because the reason for the skip may be gone in the next run.
   */
  add(results) {
    if (this.hasCheckoutChanged()) return;
    const complete = results.filter(({ skipped }) => skipped === 0).map(({ file, passed }) => ({ file, passed }));
    mkdirSync(FOLDER, { recursive: true });
    // The newline comes first, to end a line that a crash has torn.
    appendFileSync(this.#path, `\n${JSON.stringify(complete)}`, { flush: true });
  }

  delete() {
    rmSync(this.#path, { force: true });
  }
}

function parseLine(line) {
  try {
    return JSON.parse(line).map((result) => ({ ...result, skipped: 0, failures: [] }));
  } catch {
    return [];
  }
}

/** Includes the time of each file's last change, which reveals an edit that has since been undone. */
function describeCheckout() {
  const paths = git('ls-files', '-z').split('\0');
  const times = paths.map((path) => lstatSync(path, { throwIfNoEntry: false })?.ctimeMs);
  return JSON.stringify([git('rev-parse', 'HEAD'), listChanges(), times]);
}

function listChanges() {
  return git('--no-optional-locks', 'status', '--porcelain', '--untracked-files=all');
}

/** Returns the variables that are named on a line with `process.env`, so that a new one needs no entry in a list. */
function readVariables() {
  const lines = git('grep', '-hF', 'process.env', '--', '*.ts', '*.cjs', '*.mjs');
  const names = new Set(['NODE_OPTIONS', 'TZ', ...lines.match(/\b[A-Z][A-Z\d_]+\b/g)]);
  return [...names.difference(new Set(IGNORED_VARIABLES))].map((name) => [name, process.env[name]]);
}

function git(...args) {
  return execFileSync('git', args, { encoding: 'utf8', maxBuffer: Number.POSITIVE_INFINITY });
}
