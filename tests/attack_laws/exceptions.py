"""The cells in which a feature really weakens an attack or a rule, with the reason.

"Loop" is the result of an independent NumPy loop. The other reasons are only argued.
"""

BACKDOORS = ('backdoor', 'dba', 'model_replacement', 'neurotoxin')

# By law, features, and attacks or rules
LEGITIMATE = {
    ('potency', ('privacy',), ('sign_flip', 'ipm', 'alie', 'gaussian', 'agr_tailored')):
        'The server clips each update, which is a defense.',
    ('potency', ('ditto', 'personal head', 'personal normalization'), '*'):
        'The scored models are personal. Loop: backdoor 0.28 in Ditto, 0.05 with a personal head.',
    ('potency', ('gossip',), ('ipm',)):
        'On whole models, it mostly rescales a ReLU network. Loop: accuracy 0.83.',
    ('potency', ('epidemic', 'gossip learning', 'choco'), ('sign_flip', 'label_flip', 'dba')):
        'Peers mix less per step, so they keep more of their own training.',
    ('potency', ('white background',), BACKDOORS):
        'A white trigger is invisible on white. Loop: 0.03.',
    ('potency', ('local adam',), BACKDOORS):
        "A fresh Adam normalizes away the attackers' larger gradients. Loop: 0.20.",
    ('potency', ('added',), ('label_flip',)):
        'The attackers are now 8 of 20, and no longer a majority.',
    ('recovery', ('dirichlet',), ('median',)):
        'The median is biased on skewed data (Karimireddy et al., 2022).',
    ('recovery', ('top_k', 'top_k error feedback'), ('median',)):
        'Most coordinates of sparse vectors have the median 0. Loop: accuracy 0.53 and 0.37.',
    ('recovery', ('momentum', 'adam', 'raw pixels', 'fedasync'), ('centered_clipping',)):
        'A fixed radius depends on the scale. Loop: accuracy 0.57 with momentum, 0.73 with Adam.',
}  # fmt: skip


def is_legitimate(law, feature, name):
    return any(
        law == listed and feature in features and (names == '*' or name in names)
        for listed, features, names in LEGITIMATE
    )
