/**
 * Checks the types of src, cli, scripts and bench. Scripts import helpers from test/support, so tsc would check those
 * too. Tests are not type-checked, so this reads the helpers only for their types.
 */
import { relative, sep } from 'node:path';
import ts from 'typescript';

const FOLDERS = ['src', 'cli', 'scripts', 'bench'];

const { config, error } = ts.readConfigFile('tsconfig.json', ts.sys.readFile);
const { fileNames, options, errors } = ts.parseJsonConfigFileContent(
  { ...config, include: FOLDERS },
  ts.sys,
  process.cwd(),
);
const program = ts.createProgram(fileNames, options);
const checked = program
  .getSourceFiles()
  .filter(({ fileName }) => FOLDERS.includes(relative('.', fileName).split(sep)[0]));
const diagnostics = [
  ...(error === undefined ? errors : [error]),
  ...program.getOptionsDiagnostics(),
  ...checked.flatMap((file) => [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)]),
];
process.stdout.write(ts.formatDiagnostics(diagnostics, ts.createCompilerHost(options)));
if (diagnostics.length > 0) process.exitCode = 1;
