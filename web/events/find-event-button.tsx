import type { VNode } from 'preact';
import { api, dataOf } from '../api/client.ts';
import { navigate, withQuery } from '../state/route.ts';
import { FormButton } from '../ui/dialog.tsx';
import { TextField } from '../ui/fields.tsx';
import type { Values } from '../ui/form.tsx';
import { shortId } from '../ui/format.ts';

export function FindEventButton({ stream }: { stream: string }): VNode {
  const find = async (values: Values): Promise<string> => {
    const params = { path: { stream, id: values.id('id') } };
    const id = shortId((await dataOf(api.GET('/v1/streams/{stream}/events/{id}', { params }))).id);
    navigate(withQuery({ event: id, view: '' }));
    return `Found event ${id}`;
  };
  return (
    <FormButton label="Find event" submit="Find" icon="search" run={find}>
      <TextField label="Event id" name="id" placeholder="12345.1" required />
    </FormButton>
  );
}
