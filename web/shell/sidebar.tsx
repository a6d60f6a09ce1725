import type { VNode } from 'preact';
import { useContext, useRef, useState } from 'preact/hooks';
import { Session, useRights } from '../access/session.ts';
import { token } from '../api/client.ts';
import type { StreamSummary } from '../api/types.ts';
import { href, navigate, type Route, useRoute } from '../state/route.ts';
import { Icon, type IconName } from '../ui/icon.tsx';
import { streamHref, streamPages } from './stream-pages.ts';
import { toggleTheme } from './theme.ts';

/** The maximum number of streams in the selector. The others can be found on the Streams page. */
const SELECTABLE_STREAMS = 200;

export function Sidebar({ streams }: { streams: readonly StreamSummary[] }): VNode {
  const { account } = useContext(Session);
  const rights = useRights();
  const route = useRoute();
  // On a narrow screen, the menu stays open until the route changes.
  const [openAt, setOpenAt] = useState<Route>();
  const isOpen = openAt === route;
  return (
    <header class={`sidebar ${isOpen ? 'open' : ''}`}>
      <div class="brand">
        <img src="console/logo.svg" alt="" />
        Flotilla
        <button
          type="button"
          class="nav-item menu"
          aria-label="Menu"
          aria-expanded={isOpen}
          onClick={() => setOpenAt(isOpen ? undefined : route)}
        >
          <Icon name={isOpen ? 'close' : 'menu'} />
        </button>
      </div>
      <nav aria-label="Main">
        {rights.all('monitor') && <Item to={[]} icon="overview" label="Overview" />}
        <Item to={['streams']} icon="streams" label="Streams" />
        {rights.all('admin') && <Item to={['access']} icon="lock" label="Access" />}
        <StreamItems listed={streams.map(({ name }) => name)} />
        <div class="nav-footer">
          <a class="nav-item" href="v1/docs">
            <Icon name="code" />
            API reference
          </a>
          <button type="button" class="nav-item" onClick={toggleTheme}>
            <Icon name="moon" />
            Switch theme
          </button>
          {account && (
            <button type="button" class="nav-item" onClick={() => token.set(undefined)}>
              <Icon name="logout" />
              <span class="clip">Log out {account.name}</span>
            </button>
          )}
        </div>
      </nav>
    </header>
  );
}

function StreamItems({ listed }: { listed: readonly string[] }): VNode {
  const rights = useRights();
  const { permissions } = useContext(Session);
  const [, routed, section = 'events'] = useRoute().segments;
  const names = listed.length > 0 ? listed : permissions.flatMap(({ streams }) => streams);
  const recent = useRef('default');
  recent.current = routed ?? recent.current;
  const stream = routed ?? [recent.current, 'default'].find((name) => names.includes(name)) ?? names[0] ?? 'default';
  return (
    <>
      <label class="nav-heading" for="stream">
        Stream
      </label>
      <select
        id="stream"
        value={stream}
        onChange={(event) => navigate(streamHref(rights, event.currentTarget.value, section))}
      >
        {[...new Set([...names.slice(0, SELECTABLE_STREAMS), stream])].map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      {streamPages(rights, stream).map(({ section: page, ...item }) => (
        <Item key={page} to={['streams', stream, page]} {...item} />
      ))}
    </>
  );
}

function Item({ to, icon, label }: { to: readonly string[]; icon: IconName; label: string }): VNode {
  const isCurrent = href(useRoute().segments.slice(0, 3)) === href(to);
  return (
    <a class="nav-item" href={href(to)} aria-current={isCurrent ? 'page' : undefined}>
      <Icon name={icon} />
      {label}
    </a>
  );
}
