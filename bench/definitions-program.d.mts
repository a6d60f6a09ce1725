export function plainProgram(count: number): string;
export function typedProgram(count: number, client: string): string;
