import { KeepUnfinished } from './proto.ts';

export function keepUnfinishedToProto(setting: boolean | null | undefined): KeepUnfinished {
  if (setting === undefined) return KeepUnfinished.UNSPECIFIED;
  if (setting === null) return KeepUnfinished.DEFAULT;
  return setting ? KeepUnfinished.ON : KeepUnfinished.OFF;
}

export function keepUnfinishedFrom(value: KeepUnfinished | undefined): boolean | null {
  return value === KeepUnfinished.DEFAULT ? null : value === KeepUnfinished.ON;
}
