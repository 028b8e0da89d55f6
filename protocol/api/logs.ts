import type { Route } from './route.ts'

export const LOG_ROUTES = {} as const satisfies Record<string, Route>
