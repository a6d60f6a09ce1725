/** The workloads of `flotilla bench` and the load generator that runs them. */

export { type LoadOptions, type LoadResult, type Operation, runLoad } from './load.ts';
export { AGGREGATE_EVENTS, balanceOf, deposit, depositEvent, WORKLOADS, type Workload } from './workloads.ts';
