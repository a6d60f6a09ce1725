import { Command } from 'commander';
import { pageOf } from '../../src/base/index.ts';
import { checkProjectionName } from '../../src/event/index.ts';
import { clientCommand, listingCommand, Settings, withClient, withReader } from '../io/options.ts';
import { printResult, tableOf } from '../io/output.ts';

/** `flotilla imports …`: manages the cursors of named imports. */
export function importsCommand(): Command {
  return new Command('imports')
    .description('list and delete named imports')
    .addCommand(listCommand())
    .addCommand(deleteCommand());
}

function listCommand(): Command {
  const help = 'Example:\n  $ flotilla imports list --stream orders';
  const command = listingCommand("list a stream's named imports", help);
  return command.action(async () => {
    const settings = new Settings(command);
    const page = settings.page();
    const imports = pageOf(await withReader(settings, (client) => client.imports()), page).items;
    if (settings.flag('json')) return await printResult(imports);
    const rows = imports.map(({ name, count, updatedAt, cursor }) => [
      name,
      String(count),
      updatedAt.toISOString(),
      JSON.stringify(cursor),
    ]);
    await printResult(tableOf([['IMPORT', 'EVENTS', 'UPDATED', 'CURSOR'], ...rows]));
  });
}

const DELETE_HELP = `The imported events stay. The next import with this name starts at the beginning of its
source, so it appends them again if the source is the same.

Example:
  $ flotilla imports delete bookings`;

function deleteCommand(): Command {
  const command = clientCommand('delete', "delete an import's cursor", DELETE_HELP)
    .argument('<name>', 'import name')
    .option('--json', 'print the result as JSON');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    settings.checkedArgument('name', () => checkProjectionName(name, 'name'));
    await withClient(settings, (client) => client.deleteImport(name));
    await printResult(settings.flag('json') ? { name, deleted: true } : `Deleted import ${name}\n`);
  });
}
