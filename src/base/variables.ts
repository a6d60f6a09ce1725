/** The environment variable that both clients and nodes read. */
export const EMPTY_SELECTIONS_VARIABLE = 'FLOTILLA_EMPTY_SELECTIONS';
