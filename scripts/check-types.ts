/**
 * Checks the types of the TypeScript and JavaScript source. Scripts import helpers from test/support, so tsc would
 * check those too. Tests are not type-checked, so this reads the helpers only for their types.
 */
import ts from 'typescript';

check('tsconfig.json', { include: ['src', 'cli', 'scripts', 'bench'] });
check('tsconfig.javascript.json');

/**
 * Reports errors in the files that a configuration includes, but not in others that they import.
 * @param {string} path
 */
function check(path, overrides = {}) {
  const { config, error } = ts.readConfigFile(path, ts.sys.readFile);
  const { fileNames, options, errors } = ts.parseJsonConfigFileContent(
    { ...config, ...overrides },
    ts.sys,
    process.cwd(),
  );
  const program = ts.createProgram(fileNames, options);
  const checked = fileNames.flatMap((name) => program.getSourceFile(name) ?? []);
  const diagnostics = [
    ...(error === undefined ? errors : [error]),
    ...program.getOptionsDiagnostics(),
    ...checked.flatMap((file) => [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)]),
  ];
  process.stdout.write(ts.formatDiagnostics(diagnostics, ts.createCompilerHost(options)));
  if (diagnostics.length > 0) process.exitCode = 1;
}
