openapi: 3.0.0
info: { title: Tickets, version: "1" }
paths:
  /events:
    post: { responses: { 201: { description: the event } } }
  /events/{event_id}:
    parameters: [&event { name: event_id, in: path, required: true, schema: { type: string } }]
    get: { responses: { 200: { description: the event } } }
  /events/{event_id}/bookings:
    parameters: [*event]
    post: { responses: { 201: { description: the booking } } }
