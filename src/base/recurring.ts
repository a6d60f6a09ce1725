/** The reasons for which a recurring schedule does not run, each with its remedy. */
export const RECURRING_PAUSES = {
  manual: 'it was paused on request; resume it',
  restored: 'the stream was restored; resume the schedule unless the original is still in use',
  revoked: "its owner's permissions were revoked; set the schedule again to become its owner",
  erased: 'its event was erased; set the schedule again or delete it',
  refused: "the stream's schemas or its single writer refuse its event; change them or set another event",
  unsupported: 'a leader could not compute its times; update Node.js and Flotilla on all nodes, then resume it',
} as const;

/** Why a recurring schedule is paused. */
export type RecurringPause = keyof typeof RECURRING_PAUSES;
