import { type Filter, NO_FILTER } from './fleet.ts'

/** The current view. It is kept in the URL fragment, so that links and the back button work. */
export type PageRoute =
  | { readonly view: 'fleet' | 'apps' | 'rollouts' | 'images' | 'divergence' | 'events' }
  | { readonly view: 'members'; readonly filter: Filter }
  | { readonly view: 'member' | 'image'; readonly name: string }
  /** The rollout of `app` in the group `name`, or the group's newest rollout if `app` is unset. */
  | { readonly view: 'rollout'; readonly name: string; readonly app?: string }
  | { readonly view: 'app'; readonly group: string; readonly name: string }
  /** A node's audit log. An empty `node` means this daemon. */
  | { readonly view: 'audit'; readonly node: string }

export function parseRoute(hash: string): PageRoute {
  const [path = '', query = ''] = hash.replace(/^#\/?/, '').split('?') as [string, string?]
  const [view, encoded = '', inner = ''] = path.split('/') as [string, string?, string?]
  const name = decoded(encoded)
  switch (view) {
    case 'members': {
      if (name !== '') return { view: 'member', name }
      const given = new URLSearchParams(query)
      const part = (key: keyof Filter): string => given.get(key) ?? NO_FILTER[key]
      const filter = { text: part('text'), condition: part('condition'), zone: part('zone'), group: part('group') }
      return { view, filter }
    }
    case 'apps': {
      const app = decoded(inner)
      return name === '' || app === '' ? { view } : { view: 'app', group: name, name: app }
    }
    case 'rollouts':
      return name === ''
        ? { view }
        : { view: 'rollout', name, ...(decoded(inner) === '' ? {} : { app: decoded(inner) }) }
    case 'images':
      return name === '' ? { view } : { view: 'image', name }
    case 'audit':
      return { view, node: name }
    case 'fleet':
    case 'divergence':
    case 'events':
      return { view }
    default:
      return { view: 'apps' }
  }
}

/** A link to the members that pass this filter. */
export function membersLink(filter: Partial<Filter> = {}): string {
  const given = Object.entries(filter).filter(([, value]) => value !== '')
  return given.length === 0 ? '#/members' : `#/members?${new URLSearchParams(Object.fromEntries(given))}`
}

export const memberLink = (id: string): string => `#/members/${encodeURIComponent(id)}`
export const appLink = (group: string, app: string): string =>
  `#/apps/${encodeURIComponent(group)}/${encodeURIComponent(app)}`
export const rolloutLink = (group: string, app?: string): string =>
  `#/rollouts/${encodeURIComponent(group)}${app === undefined ? '' : `/${encodeURIComponent(app)}`}`
export const auditLink = (id: string): string => `#/audit/${encodeURIComponent(id)}`
export const imageLink = (digest: string): string => `#/images/${encodeURIComponent(digest)}`

function decoded(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return ''
  }
}
