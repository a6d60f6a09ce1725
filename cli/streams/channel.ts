import { Command } from 'commander';
import type { ChannelInfo } from '../../src/client/index.js';
import { checkChannelName } from '../../src/event/index.js';
import { addFilterOptions, filterOf, termsOf } from '../io/filter-options.js';
import { clientCommand, Settings, withClient, withReader } from '../io/options.js';
import { printResult, tableOf } from '../io/output.js';

/** `flotilla channel …`: filters that have a name on a stream. */
export function channelCommand(): Command {
  return new Command('channel')
    .description('make, list, show and delete channels: filters that have a name')
    .addCommand(createCommand())
    .addCommand(listCommand())
    .addCommand(showCommand())
    .addCommand(deleteCommand());
}

const CREATE_HELP = `Example:
  $ flotilla channel create big-orders -n '/orders/**' --where 'data.total >= 1000'
  $ flotilla consume -t --channel big-orders

Everybody who reads by a channel gets all that it selects. A channel does not
change: delete it and make it anew, which ends the reads by it.`;

function createCommand(): Command {
  const command = addFilterOptions(clientCommand('create', 'make a channel', CREATE_HELP))
    .argument('<name>', 'the channel')
    .option('--json', 'print the channel as one object');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    const filter = await filterOf(settings);
    await print(settings, await withClient(settings, (client) => client.channel(name).create(filter)));
  });
}

function listCommand(): Command {
  const help = 'Example:\n  $ flotilla channel list';
  const command = clientCommand('list', 'print all channels of a stream', help).option('--json', 'print one list');
  return command.action(async () => {
    const settings = new Settings(command);
    const channels = await withReader(settings, (client) => client.channels());
    if (settings.flag('json')) return await printResult(channels);
    const rows = channels.map((channel) => [channel.name, termsOf(channel).join(' ')]);
    await printResult(tableOf([['CHANNEL', 'FILTER'], ...rows]));
  });
}

function showCommand(): Command {
  const help = 'Example:\n  $ flotilla channel show big-orders';
  const command = clientCommand('show', 'print what a channel selects', help)
    .argument('<name>', 'the channel')
    .option('--json', 'print one object');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    await print(settings, await withReader(settings, (client) => client.channel(name).info()));
  });
}

function deleteCommand(): Command {
  const help = 'Example:\n  $ flotilla channel delete big-orders';
  const command = clientCommand('delete', 'delete a channel; the reads by it end', help);
  return command.argument('<name>', 'the channel').action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    await withClient(settings, (client) => client.channel(name).delete());
    await printResult(`Deleted channel ${name}\n`);
  });
}

function checkName(settings: Settings, name: string): void {
  settings.checkedArgument('name', () => checkChannelName(name, 'name'));
}

async function print(settings: Settings, channel: ChannelInfo): Promise<void> {
  const rows = [
    ['channel', channel.name],
    ['filter', termsOf(channel).join(' ')],
  ];
  await printResult(settings.flag('json') ? channel : tableOf(rows));
}
