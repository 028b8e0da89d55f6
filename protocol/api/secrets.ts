import type { Route } from './route.ts'

export const SECRET_ROUTES = {} as const satisfies Record<string, Route>
