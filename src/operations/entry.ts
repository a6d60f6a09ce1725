/**
 * Builds the entries of the operations table. `read`, `idempotent` and `write` are named after the entry's `effect`,
 * and apply the cautious defaults, so that a line of the table states only how its operation differs.
 */
import type { Operation, Placement } from './operation.ts';

/** Who may call an operation. */
type Access = Pick<Operation, 'permission' | 'scoped' | 'group'>;

/** A difference from the defaults. */
interface Trait extends Pick<Operation, 'group' | 'growsWithHistory' | 'requires' | 'precedesBaseline'> {
  /** Default: `stream-leader`. */
  readonly runsOn?: Placement;
  /** Default: true if the operation runs on a leader. */
  readonly confirmsLeadership?: boolean;
  /** Default: true if it is an RPC with which a client changes something. */
  readonly audit?: boolean;
}

type Name = string | undefined;

/** The placement that one of the traits names, or the default. */
type PlacementOf<Traits> = [Extract<Traits, { runsOn: Placement }>] extends [never]
  ? 'stream-leader'
  : Extract<Traits, { runsOn: Placement }>['runsOn'];

/** Keeps the literal types, from which the dispatcher derives a handler's context and the HTTP API its call names. */
type EntryBuilder = <Who extends Access, Rpc extends Name, Relay extends Name, Traits extends readonly Trait[]>(
  access: Who,
  rpc: Rpc,
  relayName: Relay,
  ...traits: Traits
) => Omit<Operation, 'rpc' | 'relayName' | 'permission' | 'runsOn'> &
  Who & { readonly runsOn: PlacementOf<Traits[number]> } & Named<'rpc', Rpc> &
  Named<'relayName', Relay>;

type Named<Key extends string, Value> = Value extends string ? Readonly<Record<Key, Value>> : unknown;

function builderFor(effect: Operation['effect']): EntryBuilder {
  const build = (access: Access, rpc: Name, relayName: Name, ...traits: readonly Trait[]): Operation => {
    const {
      runsOn = 'stream-leader',
      confirmsLeadership = runsOn === 'stream-leader' || runsOn === 'cluster-leader',
      audit = rpc !== undefined && effect !== 'read' && access.permission !== 'peer',
      ...others
    }: Trait = Object.assign({}, ...traits);
    return {
      ...(rpc && { rpc }),
      ...(relayName && { relayName }),
      ...access,
      runsOn,
      effect,
      ...(effect === 'read' && { growsWithHistory: false }),
      ...(confirmsLeadership && { confirmsLeadership }),
      ...(audit && { audit }),
      ...others,
    };
  };
  return build as EntryBuilder;
}

export const read = builderFor('read');
export const idempotent = builderFor('idempotent');
export const write = builderFor('write');
