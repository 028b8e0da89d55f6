// Load Node's TLS modules on first use. A static import would cost memory even in daemons that never use them.

export const loadTls = (): typeof import('node:tls') => process.getBuiltinModule('node:tls')
export const loadHttps = (): typeof import('node:https') => process.getBuiltinModule('node:https')
