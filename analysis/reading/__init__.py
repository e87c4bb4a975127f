"""Read stored runs, also those of earlier releases."""
