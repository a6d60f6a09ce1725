export const LONG: readonly string[];
export const SLOW: readonly string[];
export const FIRST: readonly string[];
export const ALONE: readonly string[];
