services:
  web: { port: 8080, layer: app }
