import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import type { InstanceOptions, Steps } from './instance-main.js';

/** A process of the service. It also exits if the benchmark does. */
export class Instance implements AsyncDisposable {
  private readonly child: ChildProcess;
  private readonly exited = new AbortController();

  private constructor(child: ChildProcess) {
    this.child = child;
    child.once('exit', (code, signal) => this.exited.abort(new Error(`an instance exited with ${signal ?? code}`)));
  }

  static async start(options: InstanceOptions, env = process.env): Promise<Instance> {
    const child = fork(new URL('./instance-main.ts', import.meta.url), [JSON.stringify(options)], { env });
    const instance = new Instance(child);
    await instance.answer();
    return instance;
  }

  get pid(): number {
    return Number(this.child.pid);
  }

  /** Wait for each step before you ask for the next. */
  ask<Step extends keyof Steps>(
    step: Step,
    ...args: Parameters<Steps[Step]>
  ): Promise<Awaited<ReturnType<Steps[Step]>>> {
    this.exited.signal.throwIfAborted();
    this.child.send({ step, args });
    return this.answer();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.child.kill('SIGKILL')) await once(this.child, 'exit');
  }

  private async answer<Result>(): Promise<Result> {
    const [{ result }] = await once(this.child, 'message', { signal: this.exited.signal });
    return result;
  }
}
