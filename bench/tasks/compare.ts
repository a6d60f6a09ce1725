/** Compares the speed of tasks with BullMQ and DBOS, and measures how their cost grows. */
import { defineBenchmark } from '../harness/options.ts';
import { measureScale } from './scale.ts';
import { OPTIONS, type TaskSettings } from './settings.ts';
import { compareSpeed } from './speed.ts';

const NOTES = `Parts that compare speed. Four processes start runs, handle them and check each result:
  no-steps  a task without steps, beside BullMQ and beside a plain job of a consumer group
  steps     a task with three steps, beside DBOS on PostgreSQL with the better commit_delay of 0 and 1000

Parts that measure only Flotilla:
  progress  the time until a value of step.progress() reaches a follower in another process
  sleeps    the bytes that a run stores for each number of --sleeps
  cycles    the cost of the tenth and of the last of the --cycles of a run that restarts
  agent     the bytes that a run stores for each number of --turns, and the time of its last wake
  children  the time and the bytes read for a map over each number of --children
  sleeping  the memory of a worker when a tenth of the --sleeping runs sleep, and when all do
  list      the time of a page of list() in each state, among each number of --finished runs

Setup for the peers (their npm packages are installed in bench/peers on first use):
  micromamba create -y -p /tmp/peers -c conda-forge postgresql=18 redis-server
  export POSTGRES_BIN=/tmp/peers/bin REDIS_BIN=/tmp/peers/bin`;

export const benchmark = defineBenchmark('Tasks beside BullMQ and DBOS, and at a large scale', OPTIONS, run, NOTES);

async function run(settings: TaskSettings): Promise<void> {
  await compareSpeed(settings);
  await measureScale(settings);
}
