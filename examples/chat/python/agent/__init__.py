"""The worker that answers the chat."""
