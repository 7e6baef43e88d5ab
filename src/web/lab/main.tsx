// The lab: a cluster that runs in browser tabs. The URL fragment selects the page: one member, or
// the start page.
import './zod-config.ts';
import { render } from 'preact';
import { addressOf, parseRoute, DEFAULT_ROOM } from './routing.ts';
import { MemberPage } from './member-page.tsx';

const route = parseRoute(location.hash);

function Lab() {
  return (
    <>
      <header>
        <a class="name" href="#">
          <img src="lab.svg" alt="" width="22" height="22" /> qed lab
        </a>
      </header>
      <main>{route ? <MemberPage {...route} /> : <StartPage />} </main>
      <footer>
        For learning only. Members run real node code, but browser storage is not durable or backed up. Use{' '}
        <code>qed start</code> for real data.
      </footer>
    </>
  );
}

function StartPage() {
  return (
    <section>
      <h1>A cluster in your browser</h1>
      <p>
        Each member of this cluster runs in a tab of its own. Open all three, side by side if you can. They
        elect a leader and replicate the same log.
      </p>
      <ul>
        {[0, 1, 2].map((number) => (
          <li key={number}>
            <a href={addressOf(number, DEFAULT_ROOM)} target="_blank">
              Open member {number}
            </a>
          </li>
        ))}
      </ul>
    </section>
  );
}

// A different fragment selects a different member, which needs a fresh page.
addEventListener('hashchange', () => location.reload());
render(<Lab />, document.querySelector('#lab')!);
